# The first scenario with tokens, so that it lists only its own.
- api: DescribeDelegationToken
  needs: [DescribeTokens User]
  cases:
    create: &create
      _api: CreateDelegationToken
      _save: {hmac: /hmac}
      ownerPrincipalType: User
      ownerPrincipalName: unknown
      renewers: [{principalType: User, principalName: describer}]
      maxLifetimeMs: -1
    all owners: {owners: null}
    no owners: {owners: []}
    owner $1: {_each: [unknown, describer, admin, other], owners: [{principalType: User, principalName: $1}]}
    expire: {_api: ExpireDelegationToken, _as: describer, hmac: $hmac, expiryTimePeriodMs: -1}

# No ACL gives the right to renew or expire: `describer` is the renewer.
- api: RenewDelegationToken
  needs: []
  cases:
    create: *create
    the tokens: &tokens {_api: DescribeDelegationToken, owners: null}
    period $1: {_each: [600000, -1, 9223372036854775807], hmac: $hmac, renewPeriodMs: $1}
    token '$1': {_each: [unknown, ""], hmac: $1}
    expire: {_api: ExpireDelegationToken, _as: describer, hmac: $hmac, expiryTimePeriodMs: -1}

- api: ExpireDelegationToken
  needs: []
  cases:
    create: *create
    the tokens: *tokens
    period $1: {_each: [600000, 9223372036854775807], hmac: $hmac, expiryTimePeriodMs: $1}
    token '$1': {_each: [unknown, ""], hmac: $1}
    the requester: {_as: admin, hmac: $hmac, expiryTimePeriodMs: 600000}
    at once: {_as: describer, hmac: $hmac, expiryTimePeriodMs: -1}
    the remaining tokens: *tokens
    again: {_as: describer, hmac: $hmac, expiryTimePeriodMs: -1}

- api: CreateDelegationToken
  needs: []
  defaults: {ownerPrincipalType: null, ownerPrincipalName: null, maxLifetimeMs: -1}
  cases:
    own: {}
    lifetime $1: {_as: unlisted, _each: [0, 600000, 9223372036854775807], maxLifetimeMs: $1}
    renewer of type '$1': {_as: unlisted, _each: [User, Group, ""], renewers: [{principalType: $1, principalName: a}]}
    # Only version 3 has an owner, and with it a permission.
    grant:
      _api: CreateAcls
      creations:
        - &acl {resourceType: 7, resourceName: "User:a", host: "*", operation: 13, principal: "User:allowed", permissionType: 3}
        - {<<: *acl, principal: "User:denied", permissionType: 2}
    the ACLs apply: {_api: Metadata}
    owner $1 '$2':
      _since: 3
      _each: [[User, a], [User, unlisted], [User, ""], [Group, a]]
      ownerPrincipalType: $1
      ownerPrincipalName: $2
