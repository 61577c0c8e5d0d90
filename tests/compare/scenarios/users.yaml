# ../secured has the logins and tokens that succeed.
- api: SaslHandshake
  cases: &handshake
    without SASL: {mechanism: PLAIN}

- api: SaslHandshake
  listener: controller
  cases: *handshake

- api: SaslAuthenticate
  cases: &authenticate
    without SASL: {authBytes: "\0user\0password"}

- api: SaslAuthenticate
  listener: controller
  cases: *authenticate

- api: CreateDelegationToken
  cases:
    without a login: {renewers: [{principalType: User, principalName: a}]}

- api: RenewDelegationToken
  cases:
    without a login: {hmac: token}

- api: ExpireDelegationToken
  cases:
    without a login: {hmac: token}

- api: DescribeDelegationToken
  cases:
    without a login: {owners: [{principalType: User, principalName: a}]}

- api: DescribeUserScramCredentials
  cases:
    before the first user: {users: null}
    create:
      _api: AlterUserScramCredentials
      upsertions:
        - &user {name: a, mechanism: 1, iterations: 4096, salt: salt, saltedPassword: a-salted-password-of-32-bytes-xx}
    user '$1': {_each: [a, unknown, ""], users: [{name: $1}]}
    a user twice: {users: [{name: a}, {name: a}]}
    all users: {users: null}
    no users: {users: []}

- api: AlterUserScramCredentials
  cases:
    iterations $1: {_each: [4095, 16384, 16385, -1], upsertions: [{<<: *user, iterations: $1}]}
    second mechanism:
      upsertions:
        - &long {<<: *user, mechanism: 2, saltedPassword: a-salted-password-of-64-bytes-xxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxxx}
    mechanism $1: {_each: [0, 3], upsertions: [{<<: *user, mechanism: $1}]}
    valid and empty name: {upsertions: [{<<: *user, name: "b,=c"}, {<<: *user, name: ""}]}
    a user twice: {upsertions: [*user, *user]}
    deletion and creation: {deletions: [{name: a, mechanism: 1}], upsertions: [*user]}
    delete '$1' $2: {_each: [[a, 2], ["b,=c", 2], [unknown, 1], [a, 0], ["", 1]], deletions: [{name: $1, mechanism: $2}]}
    no users: {}
    the users: {_api: DescribeUserScramCredentials, users: null}
    both mechanisms: {upsertions: [*user, *long]}
    empty salt: {upsertions: [{<<: *user, salt: ""}]}
    salted password '$1': {_each: [short, ""], upsertions: [{<<: *user, saltedPassword: $1}]}
