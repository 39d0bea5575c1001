use super::*;

fn key(locale: &str, text: &str) -> Datum {
    Collator::new(locale).unwrap().key(&SqlType::Text, &Datum::text(text))
}

/// Indexes store these. If an update of ICU changes one, see [`COLLATION_VERSION`].
#[test]
fn sort_keys_are_those_that_indexes_have_stored() {
    assert_eq!(COLLATION_VERSION, "49.0");
    for (locale, text, stored) in [
        ("en", "a", "2c020602060161"),
        ("en", "Öl 9!", "48420525085b0246c2970902c39d0a01c3966c203921"),
        ("sv", "Öl", "5fc2800542020702c3870601c3966c"),
        ("cs", "chata", "3b032c522c02090209016368617461"),
        ("ru", "Ёж", "29292d0246c2970602c39c0701d081d0b6"),
        ("zh", "中文", "c29d4dc28b680207020701e4b8ade69687"),
        ("ja", "カな", "6013310207020701e382abe381aa"),
        ("de-u-co-phonebk", "Müller", "4454344242344e0245470902c39dc39d0a014dc3bc6c6c6572"),
        ("en-u-kn", "f10", "36110d0207020701663130"),
        ("und-u-ka-shifted-ks-level4", "a-b", "2c2e02070207021d060f1d01612d62"),
    ] {
        let key = key(locale, text);
        let hex: String = key.as_str().unwrap().bytes().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, stored, "{text} in {locale}");
    }
}

#[test]
fn sort_keys_order_as_comparisons_do_and_give_the_text_back() {
    let pieces = [
        "", "a", "A", "ä", "a\u{308}", "b", "ch", " ", "-", "\u{1}", "9", "10", "ß", "ss", "я",
        "中", "😀",
    ];
    let texts: Vec<String> =
        pieces.iter().flat_map(|a| pieces.map(|b| format!("{a}{b}"))).collect();
    for locale in [
        "und",
        "cs",
        "da",
        "fr-CA",
        "zh",
        "en-u-kn",
        "de-u-ks-level1",
        "en-u-ka-shifted-ks-level4",
        "en-u-ks-identic",
        "en-u-kc-kf-upper",
    ] {
        let collator = Collator::new(locale).unwrap();
        let mut keys: Vec<Datum> = texts.iter().map(|text| key(locale, text)).collect();
        keys.sort();
        let mut sorted = texts.clone();
        sorted.sort_by(|a, b| collator.compare(a, b));
        let by_key: Vec<Datum> = keys.iter().map(Collator::value_of).collect();
        assert_eq!(by_key, sorted.iter().map(Datum::text).collect::<Vec<_>>(), "{locale}");
    }
}

#[test]
fn older_locale_names_become_tags_and_bad_ones_are_refused() {
    let open = |name: &str| {
        Collator::new(name).map(|own| own.tag().to_owned()).map_err(|e| e.sqlstate.clone())
    };
    assert_eq!(open("de_DE.UTF-8").as_deref(), Ok("de-DE"));
    assert_eq!(open("@colStrength=secondary;colNumeric=yes").as_deref(), Ok("und-u-kn-ks-level2"));
    assert_eq!(open("en-u-kr-grek-latn"), Err("0A000".into()));
    for bad in ["en-u-ks-level9", "no such", "en@color=red", "é", &"en-".repeat(100)] {
        assert_eq!(open(bad), Err("22023".into()), "{bad}");
    }
}
