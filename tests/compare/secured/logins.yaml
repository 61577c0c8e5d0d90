- api: SaslHandshake
  listener: sasl
  cases:
    mechanism '$1': {_reconnect: true, _each: [PLAIN, SCRAM-SHA-512, GSSAPI, plain, ""], mechanism: $1}
    after an unknown mechanism: {mechanism: PLAIN}
    first:
      _since: 1
      _reconnect: true
      mechanism: PLAIN
      _then:
        second: {mechanism: PLAIN}
    another API first: {_api: ListGroups, _reconnect: true}

- api: SaslAuthenticate
  listener: sasl
  cases:
    without a handshake: {_reconnect: true, authBytes: "\0alice\0secret-of-alice"}
    handshake for $1:
      _api: SaslHandshake
      _reconnect: true
      _each:
        - [a wrong password, PLAIN, "\0alice\0wrong"]
        - [an unknown user, PLAIN, "\0unknown\0wrong"]
        - [no password, PLAIN, "\0alice\0"]
        - [four parts, PLAIN, "\0alice\0secret-of-alice\0x"]
        - [no bytes, PLAIN, ""]
        - [another authorization id, PLAIN, "admin\0alice\0secret-of-alice"]
        - [its own authorization id, PLAIN, "alice\0alice\0secret-of-alice"]
        - [a SCRAM user, SCRAM-SHA-256, "n,,n=alice,r=nonce"]
        - [an unknown SCRAM user, SCRAM-SHA-256, "n,,n=unknown,r=nonce"]
        - [an unknown SCRAM token, SCRAM-SHA-256, "n,,n=unknown,r=nonce,tokenauth=true"]
        - [SCRAM for another user, SCRAM-SHA-256, "n,a=admin,n=alice,r=nonce"]
        - [SCRAM without a nonce, SCRAM-SHA-256, "n,,n=alice"]
        - [a valid password, PLAIN, "\0alice\0secret-of-alice"]
      mechanism: $2
      _then:
        $1: {authBytes: $3}
        a request after $1: {_api: InitProducerId, transactionalId: null}
    after the login: {authBytes: "\0alice\0secret-of-alice"}

- api: SaslHandshake
  needs: []
  cases:
    with a certificate: {mechanism: PLAIN}

- api: SaslAuthenticate
  needs: []
  cases:
    with a certificate: {authBytes: "\0admin\0secret-of-admin"}

- api: DescribeUserScramCredentials
  needs: [Describe Cluster]
  cases:
    users: {users: [{name: alice}, {name: unknown}]}
    # Kafka does not respond if it denies a null list.
    all users: {users: []}

- api: AlterUserScramCredentials
  needs: [Alter Cluster]
  cases:
    create:
      upsertions: [{name: new, mechanism: 1, iterations: 4096, salt: salt, saltedPassword: a-salted-password-of-32-bytes-xx}]
    delete: {deletions: [{name: new, mechanism: 1}, {name: unknown, mechanism: 1}]}
