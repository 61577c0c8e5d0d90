use std::{fs, path::Path};

use super::{testing::*, *};

fn write(root: &Path, files: &[(&str, &[u8])]) {
    for (name, content) in files {
        fs::create_dir_all(root.join(name).parent().unwrap()).unwrap();
        fs::write(root.join(name), content).unwrap();
    }
}

fn read(path: &Path) -> Message {
    Schema::read(path).unwrap().message_by_name(None).unwrap()
}

#[test]
fn an_avro_file_finds_named_types_beside_it_however_it_was_saved() {
    let root = tempfile::tempdir().unwrap();
    let order = "/* Licence */\r\n{\"type\":\"record\",\"name\":\"a.Order\", // why\r\n\
        \"fields\":[{\"name\":\"é//\",\"type\":\"Size\"}]}";
    let utf16: Vec<_> = format!("\u{feff}{order}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    write(
        root.path(),
        &[("bom.AVSC", format!("\u{feff}{order}").as_bytes()), ("wide.avsc", &utf16), ("bad.avsc", b"{")],
    );
    let error = Schema::read(&root.path().join("wide.avsc")).unwrap_err();
    assert!(
        error.contains("wide.avsc: invalid Avro schema: the type a.Size is not defined; bad.avsc has"),
        "{error}"
    );
    write(
        root.path(),
        &[("size.avsc", br#"{"type":"enum","name":"Size","namespace":"a","symbols":["S","M"]}"#)],
    );
    for name in ["bom.AVSC", "wide.avsc"] {
        assert_eq!(decode(&read(&root.path().join(name)), &[2]).unwrap(), r#"{"é//":"M"}"#);
    }
}

#[test]
fn a_protobuf_file_finds_imports_in_its_tree_and_beside_it() {
    let root = tempfile::tempdir().unwrap();
    let order = b"\xef\xbb\xbfsyntax = 'proto3';\r\n// caf\xe9\r\nimport 'acme/common/money.proto';\r\n\
        import 'elsewhere/note.proto'; message Order { Money total = 1; Note note = 2; }";
    write(
        root.path(),
        &[
            ("acme/orders/order.proto", order),
            ("acme/orders/note.proto", b"message Note {}"),
            (
                "acme/common/money.proto",
                b"import 'acme/unit.proto'; message Money { optional Unit unit = 1; }",
            ),
            ("acme/unit.proto", b"enum Unit { EUR = 1; }"),
        ],
    );
    let json = r#"{"total":{"unit":"EUR"},"note":{}}"#;
    assert_eq!(echo(&read(&root.path().join("acme/orders/order.proto")), json), json);
}

#[test]
fn a_json_schema_file_follows_relative_references() {
    let root = tempfile::tempdir().unwrap();
    write(
        root.path(),
        &[
            ("orders/order.json", br#"{"properties":{"total":{"$ref":"../my%20types/money.json"}}}"#),
            ("my types/money.json", br#"{"properties":{"cents":{"$ref":"./count.json#/definitions/n"}}}"#),
            ("my types/count.json", br#"{"definitions":{"n":{"type":"integer"}}}"#),
            ("avro.json", br#"{"type":"record","name":"R","fields":[]}"#),
        ],
    );
    let order = read(&root.path().join("orders/order.json"));
    assert_eq!(
        echo(&order, r#"{"total":{"cents":"1"}}"#),
        "field total.cents: expected integer, found string"
    );
    assert_eq!(read(&root.path().join("avro.json")).kind(), SchemaKind::Avro);
}

#[test]
fn unusable_files_and_large_input_are_refused() {
    let root = tempfile::tempdir().unwrap();
    write(
        root.path(),
        &[("large.avsc", &vec![b' '; (1 << 20) + 1]), ("a.txt", b""), ("folder.proto/a", b"")],
    );
    for (name, reason) in [
        ("large.avsc", "limit of 1 MiB"),
        ("a.txt", "must end in .avsc, .proto or .json"),
        ("folder.proto", "not a regular file"),
        ("absent.json", "cannot read the file"),
    ] {
        let error = Schema::read(&root.path().join(name)).unwrap_err();
        assert!(error.contains(name) && error.contains(reason), "{error}");
    }
    assert!(parse(SchemaKind::Avro, "\"int\"", &[("a", ""); 501]).unwrap_err().contains("500 references"));
    let large = " ".repeat(1 << 20);
    assert!(parse(SchemaKind::Avro, "\"int\"", &[("a", large.as_str()); 4]).unwrap_err().contains("4 MiB"));
    let error = first(SchemaKind::Avro, "\"bytes\"").decode(&vec![0; (16 << 20) + 1]).unwrap_err();
    assert!(error.contains("limit of 16 MiB"), "{error}");
}

#[test]
fn a_panic_becomes_a_short_error() {
    let error = guarded::<()>(|| panic::resume_unwind(Box::new("é".repeat(5000)))).unwrap_err();
    assert!(error.starts_with("internal error: éé") && error.chars().count() == 1001);
}
