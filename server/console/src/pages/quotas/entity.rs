//! The clients that share a quota, in forms, URLs and commands. The parameters are named like the flags of `quorate quota`.

use maud::{Markup, html};
use quorate_client::names;
use quorate_metadata::security::{EntityName, QuotaEntity};

use crate::{
    command::Command,
    error::Error,
    params::Params,
    ui::{self, Field},
};

/// The parameters for a name and for the default, each with its label.
const PARTS: [[(&str, &str); 2]; 3] = [
    [("user", "User"), ("default-user", "Default for each user")],
    [("client-id", "Client id"), ("default-client-id", "Default for each client id")],
    [("ip", "IP address"), ("default-ip", "Default for each address")],
];

pub(super) fn fields(params: &Params) -> Markup {
    html! {
        div.fields {
            @for [(name, label), (default, default_label)] in PARTS {
                div.stack {
                    (Field::text(name, label, params.text(name)))
                    (Field::checkbox(default, default_label, params.has(default)))
                }
            }
        }
    }
}

/// The controller checks the address, and which parts can be combined.
pub(super) fn parse(params: &Params) -> Result<QuotaEntity, Error> {
    let [user, client_id, ip] =
        PARTS.map(|[(name, label), (default, _)]| match (params.string(name)?, params.has(default)) {
            ("", is_default) => Ok(is_default.then_some(EntityName::Default)),
            (_, true) => Err(Error::invalid(format!("{label}: enter one or select the default, not both"))),
            (text, false) if name == "user" => Ok(Some(EntityName::Named(names::user(text)?.into()))),
            (text, false) => Ok(Some(EntityName::Named(text.into()))),
        });
    let entity = QuotaEntity { user: user?, client_id: client_id?, ip: ip? };
    if entity == QuotaEntity::default() {
        return Err(Error::invalid("enter a user, a client id or an IP address, or select a default"));
    }
    Ok(entity)
}

pub(super) fn url(path: &str, entity: &QuotaEntity, further: &[(&str, &str)]) -> String {
    let parts = PARTS.into_iter().zip([&entity.user, &entity.client_id, &entity.ip]);
    let pairs = parts.filter_map(|([(name, _), (default, _)], part)| match part.as_ref()? {
        EntityName::Default => Some((default, "on".to_owned())),
        EntityName::Named(text) if name == "user" => Some((name, names::user_argument(text))),
        EntityName::Named(text) => Some((name, text.to_string())),
    });
    let pairs: Vec<_> = pairs.collect();
    let query = pairs.iter().map(|(name, value)| (*name, value.as_str())).chain(further.iter().copied());
    ui::url(path, &query.collect::<Vec<_>>())
}

pub(super) fn arguments(params: &Params, command: Command) -> Command {
    PARTS.into_iter().fold(command, |command, [(name, _), (default, _)]| {
        command
            .option(&format!("--{name}"), params.text(name))
            .flag(&format!("--{default}"), params.has(default))
    })
}

#[cfg(test)]
mod tests {
    use quorate_consensus::runtime::Rng;

    use super::*;

    #[test]
    fn a_url_names_exactly_its_entity() {
        let rng = Rng::seeded(1);
        let words = ["User:", "user:", "<default>", "on", " ", "\n", "&default-ip=", "ä"];
        let name = || match rng.below(4) as usize {
            0 => EntityName::Default,
            count => EntityName::Named(words[rng.below(words.len() as u64) as usize].repeat(count).into()),
        };
        let part = || (rng.below(2) == 0).then(name);
        for _ in 0..500 {
            let entity = QuotaEntity { user: part(), client_id: part(), ip: part() };
            let params = Params::parse(&url("", &entity, &[("key", "k")]).as_bytes()[1..]).unwrap();
            assert_eq!(parse(&params).unwrap_or_default(), entity);
        }
    }

    #[test]
    fn a_name_that_fits_no_request_is_rejected() {
        assert!(parse(&Params::of(&[("client-id", &"x".repeat(40_000))])).is_err());
    }

    #[test]
    fn an_entity_is_neither_empty_nor_ambiguous() {
        assert!(parse(&Params::of(&[("user", "")])).is_err());
        assert!(parse(&Params::of(&[("user", "a"), ("default-user", "on")])).is_err());
    }
}
