//! Secured clusters: TLS, logins, ACLs and quotas.

mod audit;
