use proptest::{prelude::*, test_runner::RngSeed};

use super::*;

#[test]
fn values_are_bare_or_quoted_and_comments_are_skipped() {
    let line =
        "a.B /* x; **/ REQUIRED a=b-1.$ // c=d\n 'e f' = 'g\"//;' h=\"\\\\\\\"\\t\\101\\477\\q\" i=\"\";";
    let module = Module::parse(line).unwrap();
    let options: Vec<_> = module.options_after("").collect();
    assert_eq!(options, [("a", "b-1.$"), ("e f", "g\"//;"), ("h", "\\\"\tA'7q"), ("i", "")]);
    assert_eq!(module.class, "a.B");
}

#[test]
fn errors_name_the_line_and_repeat_no_text() {
    for (text, expected) in [
        ("a.B swordfish;", "'required'"),
        ("a.B required\n\np=swordfish", "line 3: expected an option, or ';'"),
        ("a.B required p=my swordfish;", "put values in quotes"),
        ("a.B required p=\"swordfish;\n\";", "a closing quote"),
        ("a.B required p=my/swordfish;", "quotes around"),
        ("a.B required p=;", "the value"),
        ("a.B required /* swordfish;", "the end of the comment"),
        ("a.B required; swordfish required;", "only one"),
    ] {
        let error = Module::parse(text).unwrap_err().to_string();
        assert!(error.contains(expected) && !error.contains("swordfish"), "{text}: {error}");
    }
    assert!(parse_file("A {}; A {};").is_err() && parse_file("A { b required; }").is_err());
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_quoted_value_is_read_back_and_a_truncated_line_is_an_error(value in "([\"'\\\\;=/*{}\n]|.){0,20}") {
        let escaped = value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n");
        let line = format!("a.B required p=\"{escaped}\";");
        let module = Module::parse(&line).unwrap();
        assert_eq!(module.option("p"), Some(value.as_str()));
        assert_eq!(parse_file(&format!("S {{ {line} }};")).unwrap(), [("S".to_owned(), vec![module])]);
        assert!(line.char_indices().all(|(cut, _)| Module::parse(&line[..cut]).is_err()));
    }

    #[test]
    fn no_result_shows_a_value(rest in "([\"'\\\\;=/*{} \n7é]|required){0,20}") {
        let line = format!("a.B required p=swordfish{rest}");
        let shown = format!("{:?} {:?}", Module::parse(&line), parse_file(&format!("S {{ {line}")));
        assert!(!shown.contains("swordfish"));
    }
}
