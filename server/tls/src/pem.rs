//! PEM as leniently as Kafka reads it: a properties file turns line breaks into blanks, or removes them.

use base64::{Engine as _, engine::general_purpose::STANDARD};
use zeroize::Zeroizing;

pub(crate) const BEGIN: &str = "-----BEGIN ";
const END: &str = "-----END ";
const DASHES: &str = "-----";

pub(crate) const CERTIFICATE: &str = "CERTIFICATE";

pub(crate) struct Section<'a> {
    pub(crate) label: &'a str,
    pub(crate) der: Zeroizing<Vec<u8>>,
}

/// The messages quote nothing, because the text may be a key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum InvalidPem {
    #[error(
        "a PEM section has no END line; in a properties file, end each line but the last with a backslash"
    )]
    Truncated,
    #[error("a PEM section is not valid Base64; export it again")]
    Base64,
    #[error(
        "the key has OpenSSL's traditional encryption; convert it: openssl pkcs8 -topk8 -in OLD -out NEW"
    )]
    TraditionalEncryption,
}

/// Returns all sections. Text between them is ignored.
pub(crate) fn sections(text: &str) -> Result<Vec<Section<'_>>, InvalidPem> {
    text.split(BEGIN).skip(1).map(section).collect()
}

fn section(text: &str) -> Result<Section<'_>, InvalidPem> {
    let (label, rest) = text.split_once(DASHES).ok_or(InvalidPem::Truncated)?;
    let (body, _) = rest.split_once(END).ok_or(InvalidPem::Truncated)?;
    if body.contains("Proc-Type:") {
        return Err(InvalidPem::TraditionalEncryption);
    }
    let mut encoded = Zeroizing::new(String::with_capacity(body.len()));
    // An environment variable keeps the `\n` that a properties file would unescape.
    encoded.extend(body.split("\\n").flat_map(str::split_whitespace));
    let der = STANDARD.decode(encoded.as_bytes()).map_err(|_| InvalidPem::Base64)?;
    Ok(Section { label, der: Zeroizing::new(der) })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(crate::seeded())]

        #[test]
        fn line_breaks_and_surrounding_text_do_not_matter(
            der: Vec<u8>,
            gap in r"(\n|\r\n| |\t|\\n){0,2}",
            around in "[^-]{0,20}",
            width in 1..80_usize,
        ) {
            let encoded = STANDARD.encode(&der);
            let lines: Vec<_> = encoded.as_bytes().chunks(width).map(String::from_utf8_lossy).collect();
            let text = format!("{around}{BEGIN}A B-----{gap}{}{gap}{END}A B-----", lines.join(&gap)).repeat(2);
            let found: Vec<_> = sections(&text).unwrap().iter().map(|one| (one.label, one.der.to_vec())).collect();
            prop_assert_eq!(found, vec![("A B", der); 2]);
        }

        #[test]
        fn every_begin_line_gives_a_section_or_an_error(text in "(-----|-----BEGIN |-----END |QQ==|.){0,12}") {
            if let Ok(found) = sections(&text) {
                prop_assert_eq!(found.len(), text.matches(BEGIN).count());
            }
        }
    }
}
