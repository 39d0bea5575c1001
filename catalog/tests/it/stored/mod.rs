//! Stored catalog records stay readable. The `.hex` files hold what the encoder of each version wrote
//! for `samples.rs`, one key and value per line. They stand for users' data: never regenerate them.

mod samples;

use catalog::BoundSql;
use catalog::{Catalog, ColumnDescriptor, TableDescriptor, persistence};
use core_domain::{Key, Value, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

const VERSIONS: [&str; 2] = [include_str!("version1.hex"), include_str!("version2.hex")];
const TABLE: &str = "table/0000020005";

type Records = BTreeMap<Key, Value>;

fn key(path: &str) -> Key {
    Key::system(&format!("catalog/{path}"))
}

fn parse(file: &str) -> Records {
    let parse_line = |line: &str| {
        let (path, hex) = line.split_once(' ').unwrap();
        let byte = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        (key(path), (0..hex.len()).step_by(2).map(byte).collect())
    };
    file.lines().map(parse_line).collect()
}

fn read<T: DeserializeOwned>(records: &Records, path: &str) -> T {
    persistence::decode(&key(path), &records[&key(path)]).unwrap()
}

fn assert_holds_the_samples(records: &Records) {
    assert_eq!(samples::database(), read(records, "database/0000020001"));
    assert_eq!(samples::schema(), read(records, "schema/0000020002"));
    assert_eq!(samples::sequence(), read(records, "sequence/0000020003"));
    assert_eq!(samples::view(), read(records, "view/0000020004"));
    assert_eq!(samples::table(), read(records, TABLE));
    for role in samples::roles() {
        assert_eq!(role, read(records, &format!("role/{:010}", role.oid)));
    }
    let comment: String = read(records, "comment/0000001259/0000020005/0000000000");
    assert_eq!(comment, samples::comment());
    let settings: Vec<(String, String)> = read(records, "setting/0000020001/0000020010");
    assert_eq!(settings, samples::settings());
}

#[test]
fn pinned_bytes_of_every_version_decode_to_the_same_objects() {
    for (version, file) in (1..).zip(VERSIONS) {
        let records = parse(file);
        assert!(records.values().all(|value| value[0] == version));
        assert_holds_the_samples(&records);
    }
}

#[test]
fn a_loaded_catalog_is_written_as_version_2_without_loss() {
    for file in VERSIONS {
        let old = parse(file);
        let catalog = Catalog::load(old.clone()).unwrap().unwrap();
        let written: Records = persistence::snapshot(&catalog).into_iter().collect();
        assert!(old.keys().all(|key| written[key][0] == 2));
        assert_holds_the_samples(&written);
    }
}

#[test]
fn a_descriptor_with_added_fields_and_variants_reads_old_bytes() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct LaterTable {
        #[serde(default)]
        row_estimate: u64,
        name: String,
        columns: Vec<LaterColumn>,
        indexes: Vec<LaterIndex>,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct LaterColumn {
        #[serde(default)]
        privileges: Vec<String>,
        #[serde(flatten)]
        today: ColumnDescriptor,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct LaterIndex {
        state: LaterState,
    }
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    enum LaterState {
        Invalid,
        DeleteOnly,
        WriteOnly,
        Public,
    }

    let column = |today| LaterColumn { privileges: Vec::new(), today };
    let states = [LaterState::Public, LaterState::WriteOnly, LaterState::DeleteOnly];
    let expected = LaterTable {
        row_estimate: 0,
        name: "orders".into(),
        columns: samples::table().columns.into_iter().map(column).collect(),
        indexes: states.map(|state| LaterIndex { state }).into(),
    };
    for file in VERSIONS {
        let mut table: LaterTable = read(&parse(file), TABLE);
        assert_eq!(table, expected);

        table.row_estimate = 42;
        table.columns[0].privileges.push("SELECT".into());
        table.indexes[0].state = LaterState::Invalid;
        assert_eq!(table, persistence::decode(&key(TABLE), &record::encode(&table)).unwrap());
    }
}

#[test]
fn a_damaged_record_is_refused_by_its_key() {
    let refusal = |value: &[u8]| {
        let error = Catalog::load([(key(TABLE), Value::copy_from_slice(value))]).unwrap_err();
        assert_eq!(error.sqlstate, "XX001");
        assert!(error.message.contains(TABLE), "{error}");
        error.message.clone()
    };
    for file in VERSIONS {
        let value = &parse(file)[&key(TABLE)];
        for length in 0..value.len() {
            refusal(&value[..length]);
        }
        assert!(refusal(&[value.as_ref(), &[0]].concat()).contains("bytes follow its end"));
    }
    assert!(refusal(&[3, 0xa0]).contains("has version 3"));
    // An unknown field that holds 10,000 nested lists.
    let nested = [&b"\x02\xa1\x61x"[..], &[0x81; 10_000]].concat();
    assert!(refusal(&nested).contains("nested"));
    // A name that claims to be 2^62 bytes long.
    assert!(refusal(b"\x02\xa1\x64name\x7b\x40\0\0\0\0\0\0\0").contains("truncated"));
}

#[test]
fn long_values_are_stored_whole_and_plain_columns_compactly() {
    let mut table = samples::table();
    table.columns[1].default = Some(BoundSql::from_binder("上".repeat(100_000)));
    table.columns[1].missing = Some(vec![0xff; 100_000]);
    let bytes = record::encode(&table);
    assert!(bytes.len() < 410_000, "{} bytes", bytes.len());
    assert!(persistence::decode::<TableDescriptor>(&key(TABLE), &bytes).unwrap() == table);

    let column = record::encode(&samples::plain_column(1)).len();
    assert!(column <= 40, "{column} bytes");
}
