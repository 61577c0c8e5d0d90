- api: CreateAcls
  cases:
    valid:
      creations:
        - &acl {resourceType: 2, resourceName: topic, principal: "User:a", host: "*", operation: 3, permissionType: 3}
    again, twice: {creations: [*acl, *acl]}
    resource $1 '$2':
      _each: [[2, ""], [2, a/b], [2, "*"], [3, g], [4, kafka-cluster], [4, other], [5, x], [6, t], [7, u], [1, a], [0, a], [99, a]]
      creations: [{<<: *acl, resourceType: $1, resourceName: $2}]
    pattern $1: {_each: [4, 2, 1, 0, 99], creations: [{<<: *acl, resourcePatternType: $1}]}
    principal '$1': {_each: ["User:*", "Group:a", "User:", a, ""], creations: [{<<: *acl, principal: $1}]}
    host '$1':
      _each: [192.0.2.1, "2001:db8::1", 192.0.2.0/24, 192.0.2.0/33, a/b, name, ""]
      creations: [{<<: *acl, host: $1}]
    operation $1: {_each: [2, 9, 15, 1, 0, 99], creations: [{<<: *acl, operation: $1}]}
    permission $1: {_each: [2, 1, 0, 99], creations: [{<<: *acl, permissionType: $1}]}
    valid and invalid: {creations: [{<<: *acl, resourceName: other}, {<<: *acl, resourceName: ""}]}
    no ACLs: {}

- api: DescribeAcls
  defaults: &any
    resourceTypeFilter: 1
    resourceNameFilter: null
    patternTypeFilter: 1
    principalFilter: null
    hostFilter: null
    operation: 1
    permissionType: 1
  cases:
    create: &create
      _api: CreateAcls
      creations:
        - *acl
        - {<<: *acl, principal: "User:*", operation: 2}
        - {<<: *acl, resourceName: "*", host: 192.0.2.1}
        - {<<: *acl, resourceName: top, resourcePatternType: 4, permissionType: 2}
        - {<<: *acl, resourceType: 3, resourceName: group}
    pattern $1 '$2':
      _each: [[1, null], [1, top], [1, ""], [2, topic], [2, to], [2, null], [3, topic], [3, "*"], [4, topic], [0, a]]
      patternTypeFilter: $1
      resourceNameFilter: $2
    resource $1: {_each: [3, 4, 0, 99], resourceTypeFilter: $1}
    principal '$1': {_each: ["User:a", "User:*", a, ""], principalFilter: $1}
    host '$1': {_each: [192.0.2.1, "*", ""], hostFilter: $1}
    operation $1: {_each: [2, 3, 8, 0, 99], operation: $1}
    permission $1: {_each: [2, 3, 0, 99], permissionType: $1}

- api: DeleteAcls
  cases:
    create: *create
    operation $1: {_each: [8, 0, 99], filters: [{<<: *any, operation: $1}]}
    no filters: {}
    overlapping filters: {filters: [{<<: *any, resourceTypeFilter: 3}, {<<: *any, resourceNameFilter: group}]}
    matching patterns: {filters: [{<<: *any, patternTypeFilter: 2, resourceNameFilter: topics}]}
    the ACLs: {<<: *any, _api: DescribeAcls}

- api: CreateAcls
  needs: [Alter Cluster]
  cases:
    valid and invalid: {creations: [*acl, {<<: *acl, resourceName: ""}]}

- api: DescribeAcls
  needs: [Describe Cluster]
  cases:
    principal $1: {<<: *any, _each: ["User:denied", "User:unknown"], principalFilter: $1}

- api: DeleteAcls
  needs: [Alter Cluster]
  cases:
    create: *create
    filters: {filters: [{<<: *any, principalFilter: "User:a"}, {<<: *any, principalFilter: "User:unknown"}]}
