//! ACLs, users and delegation tokens through the brokers of a simulated cluster.

use std::{
    cell::Cell,
    net::{IpAddr, Ipv4Addr},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use prost::Message as _;
use quorate_protocol::{
    bodies::{
        AlterUserScramCredentialsRequest, CreateAclsRequest, CreateDelegationTokenRequest, DeleteAclsRequest,
        ExpireDelegationTokenRequest, RequestBody,
        alter_user_scram_credentials_request::{ScramCredentialDeletion, ScramCredentialUpsertion},
        create_acls_request::AclCreation,
        delete_acls_request::DeleteAclsFilter,
        text,
    },
    errors::ErrorCode,
    mirror::ImportUsersRequest,
};

use super::{
    client_request::PARTS_PER_STEP,
    requester::{BrokerAccess, Requester},
};
use crate::{
    broker::{
        BrokerConfig,
        cluster_test::{SimulatedCluster, live},
        security::Security,
    },
    ids::NodeId,
    metadata::security::{AlterUsers, CredentialChange, ScramCredential, ScramMechanism},
    runtime::Rng,
    security::{
        FirstUsers, Principal, Properties,
        audit::{Audit, Event},
    },
};

fn security(config: &BrokerConfig) -> Security {
    let users = FirstUsers::parse("SCRAM-SHA-256=[name=first,password=p]").unwrap();
    let properties = Properties::from_iter([("delegation.token.secret.key", "k")]);
    Security::read(config, &properties).unwrap().with_first_users(users)
}

async fn start() -> SimulatedCluster {
    let mut cluster = SimulatedCluster::new(3);
    cluster.security = security;
    cluster.configure = |config| {
        config.file.insert("delegation.token.expiry.check.interval.ms".into(), "1000".into());
    };
    for node in 1..=3 {
        cluster.start(node).await;
    }
    cluster.until("all brokers run", |image| live(image) == 3).await;
    cluster
}

struct Client<'a> {
    cluster: &'a SimulatedCluster,
    at: i32,
    requester: Requester,
}

impl<'a> Client<'a> {
    fn new(cluster: &'a SimulatedCluster, at: i32, user: &str) -> Self {
        let access = if user == "admin" { BrokerAccess::SuperUser } else { BrokerAccess::Acls };
        Self {
            cluster,
            at,
            requester: Requester::new(Principal::user(user), Ipv4Addr::LOCALHOST.into(), access),
        }
    }

    async fn call<R: RequestBody>(&self, request: R) -> R::Response {
        let deadline = self.cluster.clock.now().plus(Duration::from_secs(30));
        self.cluster.broker(self.at).forward_for(&request, &self.requester, deadline).await.unwrap()
    }

    async fn create_acls(&self, creations: Vec<AclCreation>) -> Vec<ErrorCode> {
        let response = self.call(CreateAclsRequest::default().with_creations(creations)).await;
        response.results.iter().map(|result| ErrorCode(result.error_code)).collect()
    }

    /// Returns the code and the number of deleted ACLs.
    async fn delete_acls(&self, name: Option<&str>) -> (ErrorCode, usize) {
        let mut filter = DeleteAclsFilter::default().with_principal_filter(None).with_host_filter(None);
        [filter.resource_type_filter, filter.pattern_type_filter, filter.operation, filter.permission_type] =
            [1; 4];
        let filters = vec![filter.with_resource_name_filter(name.map(text))];
        let result =
            self.call(DeleteAclsRequest::default().with_filters(filters)).await.filter_results.remove(0);
        (ErrorCode(result.error_code), result.matching_acls.len())
    }

    /// Sets credentials, each with its mechanism, iterations and bytes of the salted password.
    async fn set_user(&self, name: &str, credentials: &[(i8, i32, usize)]) -> ErrorCode {
        let upsertions = credentials.iter().map(|&(mechanism, iterations, length)| {
            let upsertion =
                ScramCredentialUpsertion::default().with_name(text(name)).with_salt(Bytes::from("salt"));
            upsertion
                .with_mechanism(mechanism)
                .with_iterations(iterations)
                .with_salted_password(vec![1; length].into())
        });
        let request = AlterUserScramCredentialsRequest::default().with_upsertions(upsertions.collect());
        ErrorCode(self.call(request).await.results[0].error_code)
    }

    async fn delete_user(&self, name: &str) -> ErrorCode {
        let deletion = ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(1);
        let request = AlterUserScramCredentialsRequest::default().with_deletions(vec![deletion]);
        ErrorCode(self.call(request).await.results[0].error_code)
    }

    /// Imports credentials of the user `a`, each with its mechanism and the byte of its keys. Returns the stored ones.
    async fn import_user(
        &self,
        credentials: &[(i8, u8)],
        replaces: bool,
    ) -> (ErrorCode, usize, Vec<(i8, u8)>) {
        let changes = credentials.iter().map(|&(code, byte)| {
            let mechanism = ScramMechanism::from_code(code).unwrap();
            let key = vec![byte; if byte == 0 { 1 } else { mechanism.key_length() }];
            let keys =
                ScramCredential { salt: vec![1], stored_key: key.clone(), server_key: key, iterations: 4096 };
            CredentialChange::new("a", mechanism, Some(keys))
        });
        let mut request = ImportUsersRequest::default();
        request.users = AlterUsers { changes: changes.collect(), secret: None }.encode_to_vec().into();
        request.replaces = replaces;
        let response = self.call(request).await;
        let image = self.cluster.broker(self.at).image_arc();
        let stored = image.security.users.credentials("a").iter();
        (
            response.error,
            response.kept.len(),
            stored.map(|(kind, keys)| (kind.code(), keys.stored_key[0])).collect(),
        )
    }

    async fn create_token(&self, owner: &str) -> Result<Bytes, ErrorCode> {
        let request = CreateDelegationTokenRequest::default().with_owner_principal_type(Some(text("User")));
        let response = self.call(request.with_owner_principal_name(Some(text(owner)))).await;
        if response.error_code == 0 { Ok(response.hmac) } else { Err(ErrorCode(response.error_code)) }
    }

    async fn expire_token(&self, hmac: &Bytes, period_ms: i64) -> ErrorCode {
        let request = ExpireDelegationTokenRequest::default().with_hmac(hmac.clone());
        ErrorCode(self.call(request.with_expiry_time_period_ms(period_ms)).await.error_code)
    }
}

/// Allows alice to create tokens for `owner`.
fn acl(owner: &str) -> AclCreation {
    let acl = AclCreation::default().with_resource_type(7).with_resource_name(text(owner));
    acl.with_principal(text("User:alice")).with_host(text("*")).with_operation(13).with_permission_type(3)
}

#[tokio::test(start_paused = true)]
async fn an_import_never_mixes_the_credentials_of_two_clusters() {
    let cluster = start().await;
    let (admin, done) = (Client::new(&cluster, 2, "admin"), ErrorCode::NONE);
    assert_eq!(
        admin.import_user(&[(1, 5), (2, 0)], true).await,
        (ErrorCode::UNACCEPTABLE_CREDENTIAL, 0, vec![])
    );
    assert_eq!(admin.import_user(&[(1, 5), (1, 6)], true).await, (ErrorCode::DUPLICATE_RESOURCE, 0, vec![]));
    assert_eq!(admin.import_user(&[(1, 5)], false).await, (done, 0, vec![(1, 5)]));
    assert_eq!(admin.import_user(&[(1, 6)], false).await, (done, 1, vec![(1, 5)]));
    assert_eq!(admin.import_user(&[(2, 6)], false).await, (done, 1, vec![(1, 5)]));
    assert_eq!(admin.import_user(&[(1, 5), (2, 6)], false).await, (done, 0, vec![(1, 5), (2, 6)]));
    assert_eq!(admin.import_user(&[(2, 6)], false).await, (done, 0, vec![(1, 5), (2, 6)]));
    assert_eq!(admin.import_user(&[(2, 7)], true).await, (done, 0, vec![(2, 7)]));
}

#[tokio::test(start_paused = true)]
async fn each_change_is_made_once_and_is_visible_though_responses_are_lost() {
    let (cluster, rng, is_over) = (&start().await, Rng::seeded(3), &Cell::new(false));
    let faults = async {
        for _ in 0..200 {
            cluster.clock.sleep(Duration::from_millis(rng.below(30))).await;
            cluster.consensus.lose_responses(2);
            cluster.consensus.elect(NodeId(1 + i32::try_from(rng.below(3)).unwrap()));
        }
        is_over.set(true);
    };
    let changes = |at: i32| async move {
        let (admin, name) = (Client::new(cluster, at, "admin"), at.to_string());
        let metadata = || cluster.broker(at).image().security.clone();
        while !is_over.get() {
            assert_eq!(admin.create_acls(vec![acl(&name)]).await, [ErrorCode::NONE]);
            assert!(metadata().acls.iter().any(|acl| acl.name == name));
            assert_eq!(admin.delete_acls(Some(&name)).await, (ErrorCode::NONE, 1));
            assert_eq!(admin.set_user(&name, &[(1, 4096, 32)]).await, ErrorCode::NONE);
            assert_eq!(metadata().users.credentials(&name).len(), 1);
            assert_eq!(admin.delete_user(&name).await, ErrorCode::NONE);
            let hmac = admin.create_token("").await.unwrap();
            assert_eq!(admin.expire_token(&hmac, -1).await, ErrorCode::NONE);
            cluster.clock.sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::join!(faults, changes(1), changes(2), changes(3));
    cluster.until("no token was created twice", |image| image.security.tokens.is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn first_users_precede_the_brokers_and_do_not_return() {
    let cluster = start().await;
    let image = cluster.broker(1).image_arc();
    assert!(image.brokers.values().all(|broker| broker.epoch.0.unsigned_abs() > image.security.version.0));
    let admin = Client::new(&cluster, 1, "admin");
    assert_eq!(admin.delete_user("first").await, ErrorCode::NONE);
    cluster.consensus.elect(NodeId(cluster.controller() % 3 + 1));
    assert_eq!(admin.delete_user("first").await, ErrorCode::RESOURCE_NOT_FOUND);
}

#[tokio::test(start_paused = true)]
async fn an_open_cluster_gets_first_users_in_a_rolling_restart() {
    let mut cluster = SimulatedCluster::of_three().await;
    cluster.security = security;
    for node in 1..=3 {
        cluster.kill(node);
        cluster.start(node).await;
        cluster.clock.sleep(Duration::from_secs(5)).await;
    }
    cluster.until("the user exists", |image| image.security.users.names().eq(["first"])).await;
}

#[tokio::test(start_paused = true)]
async fn the_credentials_of_a_user_are_accepted_or_rejected_together() {
    let cluster = start().await;
    let admin = Client::new(&cluster, 1, "admin");
    for (second, code) in [
        ((2, -1, 64), ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ((2, 16385, 64), ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ((2, 4096, 0), ErrorCode::UNACCEPTABLE_CREDENTIAL),
        ((3, 4096, 64), ErrorCode::UNSUPPORTED_SASL_MECHANISM),
        ((1, 4096, 32), ErrorCode::DUPLICATE_RESOURCE),
        ((2, 16384, 64), ErrorCode::NONE),
    ] {
        assert_eq!(admin.set_user("a", &[(1, 4096, 32), second]).await, code);
        let count = cluster.broker(1).image().security.users.credentials("a").len();
        assert_eq!(count, if code.is_none() { 2 } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn an_invalid_acl_fails_alone_and_an_oversized_request_changes_nothing() {
    let cluster = start().await;
    let admin = Client::new(&cluster, 1, "admin");
    let mixed = vec![acl("a"), acl(""), acl("a").with_operation(1), acl("a").with_resource_type(4)];
    assert_eq!(admin.create_acls(mixed).await, [0, 42, 42, 42].map(ErrorCode));
    let many = |count, width| (0..count).map(|name| acl(&format!("{name:0width$}"))).collect();
    assert_eq!(admin.create_acls(many(10_001, 6)).await[0], ErrorCode::POLICY_VIOLATION);
    assert_eq!(admin.create_acls(many(2000, 1000)).await[0], ErrorCode::POLICY_VIOLATION);
    assert_eq!(admin.create_acls(many(10_000, 5)).await[0], ErrorCode::NONE);
    assert_eq!(admin.delete_acls(None).await, (ErrorCode::INVALID_REQUEST, 0));
    assert_eq!(cluster.broker(1).image().security.acls.len(), 10_001);
}

#[tokio::test(start_paused = true)]
async fn a_token_needs_a_login_and_is_removed_after_its_expiry() {
    let cluster = start().await;
    let [admin, alice, bob, anonymous, mut by_token] =
        ["admin", "alice", "bob", "ANONYMOUS", "bob"].map(|user| Client::new(&cluster, 2, user));
    by_token.requester.principal.by_token = true;
    assert_eq!(alice.create_token("bob").await, Err(ErrorCode::DELEGATION_TOKEN_AUTHORIZATION_FAILED));
    admin.create_acls(vec![acl("User:bob")]).await;
    let hmac = alice.create_token("bob").await.unwrap();
    for client in [anonymous, by_token] {
        assert_eq!(client.create_token("").await, Err(ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED));
        assert_eq!(client.expire_token(&hmac, 1).await, ErrorCode::DELEGATION_TOKEN_REQUEST_NOT_ALLOWED);
    }
    assert_eq!(bob.expire_token(&hmac.slice(..63), -1).await, ErrorCode::DELEGATION_TOKEN_NOT_FOUND);
    assert_eq!(bob.expire_token(&hmac, 5000).await, ErrorCode::NONE);
    let waited = cluster.until("the token is removed", |image| image.security.tokens.is_empty()).await;
    assert!(waited > Duration::from_secs(4));
}

#[tokio::test(start_paused = true)]
#[expect(clippy::disallowed_methods, reason = "an audit sink has no task scope")]
async fn other_tasks_run_while_many_acls_are_audited() {
    static AUDITED: AtomicUsize = AtomicUsize::new(0);
    static SEEN_BY_TASK: AtomicUsize = AtomicUsize::new(0);
    struct Counter;
    impl Audit for Counter {
        fn record(&self, _: IpAddr, event: Event<'_>) {
            if matches!(event, Event::Change { .. }) && AUDITED.fetch_add(1, Relaxed) == 0 {
                tokio::spawn(async { SEEN_BY_TASK.store(AUDITED.load(Relaxed), Relaxed) });
            }
        }
    }
    let mut cluster = SimulatedCluster::new(1);
    cluster.security =
        |config| Security::read(config, &config.file.iter().collect()).unwrap().with_audit(Arc::new(Counter));
    cluster.start(1).await;
    cluster.until("the broker runs", |image| live(image) == 1).await;
    let count = 3 * PARTS_PER_STEP;
    let creations = (0..count).map(|number| acl(&number.to_string()));
    Client::new(&cluster, 1, "admin").create_acls(creations.collect()).await;
    assert_eq!((SEEN_BY_TASK.load(Relaxed), AUDITED.load(Relaxed)), (PARTS_PER_STEP, count));
}
