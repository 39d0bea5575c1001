//! docs/reference/settings.md is generated from the registry. `make bless` rewrites it.

use settings::registry::{Domain, SPECS, Spec};
use settings::system::display;
use std::fmt::Write;

const HEAD: &str = "# Settings

This page is generated from `sql/settings/src/registry.rs` by `make bless`. [Configuration](configuration.md) explains how
to change a setting. The defaults of `cache_memory`, `column_memory`, `query_memory`, `transaction_memory` and `max_connections` depend on
the node's [memory and file descriptors](limits.md).
";

const GROUPS: [(&str, &str, &str); 5] = [
    ("node", "Node settings", "ALTER SYSTEM or a flag changes these. They hold for a whole node."),
    (
        "limit",
        "Resource limits",
        "A superuser sets these with ALTER ROLE or ALTER DATABASE. See [Resource limits](../guides/resource-limits.md).",
    ),
    (
        "session",
        "Session settings",
        "SET changes these for a session, and ALTER SYSTEM changes their defaults.",
    ),
    (
        "compatibility",
        "Accepted for compatibility",
        "Setting these changes nothing. Those marked \"Ignored\" warn of a value other than the default.",
    ),
    (
        "fixed",
        "Read-only",
        "These can only be shown. `server_version` and `server_version_num` follow `postgresql_version`; the table has their values at 15.",
    ),
];

fn code(text: &str) -> String {
    if text.is_empty() { "Empty".to_owned() } else { format!("`{text}`") }
}

fn values(at: usize, spec: &Spec) -> String {
    match spec.domain {
        _ if spec.has_one_value || spec.group() == "fixed" => code(&display(at, spec.default)),
        Domain::Bool => "`on`, `off`".to_owned(),
        Domain::Enum(choices) => {
            choices.iter().map(|choice| code(choice)).collect::<Vec<_>>().join(", ")
        }
        Domain::Int { min, max, .. } if max >= i64::from(i32::MAX) => {
            format!("From `{}`", display(at, &min.to_string()))
        }
        Domain::Int { min, max, .. } => format!("`{min}` to `{max}`"),
        Domain::Real { min, max } if max > 1e300 => format!("From `{min}`"),
        Domain::Real { min, max } => format!("`{min}` to `{max}`"),
        _ => "Text".to_owned(),
    }
}

fn reference() -> String {
    let mut page = HEAD.to_owned();
    for (group, title, about) in GROUPS {
        let _ = write!(
            page,
            "\n## {title}\n\n{about}\n\n| Setting | Default | Values | Description |\n|---|---|---|---|\n"
        );
        let mut specs: Vec<_> =
            SPECS.iter().enumerate().filter(|(_, spec)| spec.group() == group).collect();
        specs.sort_by_key(|(_, spec)| spec.name.to_lowercase());
        for (at, spec) in specs {
            let (name, default, values) =
                (spec.name, code(&display(at, spec.default)), values(at, spec));
            let description =
                spec.ignored.map_or(spec.description.to_owned(), |why| format!("Ignored: {why}."));
            let _ = writeln!(page, "| `{name}` | {default} | {values} | {description} |");
        }
    }
    let nominal = SPECS.iter().filter(|spec| spec.group() == "nominal");
    let names = Vec::from_iter(nominal.map(|spec| code(spec.name)));
    let about = "These describe parts of PostgreSQL that Shanghai does not have. They can only be shown, and most have PostgreSQL's default.";
    let _ = write!(page, "\n## Shown for tools\n\n{about}\n\n{}\n", names.join(", "));
    page
}

#[test]
fn the_settings_reference_is_that_of_the_registry() {
    let path =
        format!("{}/../docs/reference/settings.md", std::env::var("CARGO_MANIFEST_DIR").unwrap());
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, reference()).unwrap();
    }
    assert!(
        std::fs::read_to_string(&path).unwrap() == reference(),
        "docs/reference/settings.md is outdated: run make bless"
    );
}
