use super::*;

/// The compiler recurses, and a thread of a node has 2 MiB.
#[test]
fn the_deepest_expressions_fit_into_half_a_stack() {
    let deepest = || {
        for (open, close, levels) in [("", "+", 248), ("(", ")", 248), ("(a|", ")*", 82)] {
            let nested = |levels| open.repeat(levels) + "a" + &close.repeat(levels);
            assert!(compile(&nested(levels)).unwrap().is_match(b"a"), "{open}a{close}");
            assert_eq!(compile(&nested(251)).err(), Some(ErrorCode::INVALID_REGULAR_EXPRESSION));
        }
    };
    std::thread::Builder::new().stack_size(1 << 20).spawn(deepest).unwrap().join().unwrap();
}
