//! Secured clusters: TLS, logins, ACLs and quotas.

mod acls;
mod audit;
