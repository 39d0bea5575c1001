//! The names that PostgreSQL chooses for constraints, indexes and sequences.

/// Bytes of an identifier, at most (NAMEDATALEN - 1).
const NAME_BYTES_MAX: usize = 63;

/// `name1_name2_label`, shortened from the longer of the two names until it fits: PostgreSQL's
/// makeObjectName.
fn object_name(name1: &str, name2: &str, label: &str) -> String {
    let mut overhead = 0;
    if !name2.is_empty() {
        overhead += 1;
    }
    if !label.is_empty() {
        overhead += label.len() + 1;
    }
    let available = NAME_BYTES_MAX.saturating_sub(overhead);
    let (mut len1, mut len2) = (name1.len(), name2.len());
    while len1 + len2 > available {
        if len1 > len2 {
            len1 -= 1;
        } else {
            len2 -= 1;
        }
    }
    let mut name = clip(name1, len1).to_owned();
    for part in [clip(name2, len2), label] {
        if !part.is_empty() {
            name.push('_');
            name.push_str(part);
        }
    }
    name
}

fn clip(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// The first of `name1_name2_label`, `..._label1`, `..._label2`, ... that is not `taken`.
pub fn free_name(name1: &str, name2: &str, label: &str, taken: impl Fn(&str) -> bool) -> String {
    let mut name = object_name(name1, name2, label);
    let mut pass = 0;
    while taken(&name) {
        pass += 1;
        name = object_name(name1, name2, &format!("{label}{pass}"));
    }
    name
}

/// `a_b_c`, as far as it makes sense for a name.
pub fn joined<'a>(columns: impl IntoIterator<Item = &'a str>) -> String {
    let mut name = String::new();
    for column in columns {
        if !name.is_empty() {
            name.push('_');
        }
        name.push_str(column);
        if name.len() >= NAME_BYTES_MAX {
            break;
        }
    }
    clip(&name, NAME_BYTES_MAX).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_shortened_as_postgresql_does() {
        assert_eq!(object_name("album", "artist_id", "fkey"), "album_artist_id_fkey");
        assert_eq!(object_name("t", "", "pkey"), "t_pkey");
        let long = object_name(&"t".repeat(60), &"c".repeat(60), "idx");
        assert_eq!(long.len(), 63);
        assert_eq!(long, format!("{}_{}_idx", "t".repeat(29), "c".repeat(29)));
        assert_eq!(free_name("t", "a", "idx", |n| n == "t_a_idx"), "t_a_idx1");
    }
}
