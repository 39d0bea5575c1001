//! Everything that the documentation refers to exists: pages, anchors, paths, `make` targets, tests
//! and rule numbers. Every page and every flag is reachable from README.

use crate::tidy::root;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

const INDEX_PAGE: &str = "docs/README.md";
const RULES_PAGE: &str = "docs/design/transactions.md";
/// A word that starts with one of these is a path in the repository.
const SOURCE_DIRS: [&str; 8] =
    ["catalog/", "crates/", "docs/", "examples/", "scripts/", "sql/", "tests/", "wire/"];

struct Page {
    /// Relative to the repository's root.
    path: PathBuf,
    /// The text outside fenced code blocks.
    prose: String,
    /// The text inside fenced code blocks.
    code: String,
}

impl Page {
    fn read(path: &Path) -> Self {
        let (mut prose, mut code) = (String::new(), String::new());
        let mut in_code = false;
        for line in read(path).lines() {
            if line.starts_with("```") {
                in_code = !in_code;
            } else {
                let part = if in_code { &mut code } else { &mut prose };
                part.extend([line, "\n"]);
            }
        }
        assert!(!in_code, "{} has an unclosed code block", path.display());
        Self { path: path.to_owned(), prose, code }
    }

    /// The anchors that GitHub generates for the headings.
    fn anchors(&self) -> BTreeSet<String> {
        let headings = self.prose.lines().filter(|line| line.starts_with('#'));
        headings
            .map(|heading| {
                let mut anchor = heading.trim_start_matches('#').trim().to_lowercase();
                anchor.retain(|c| c.is_alphanumeric() || " -_".contains(c));
                anchor.replace(' ', "-")
            })
            .collect()
    }

    /// Links within the repository: the absolute path of the target, and the anchor if there is one.
    fn links(&self) -> Vec<(PathBuf, Option<&str>)> {
        let own = root().join(&self.path);
        let targets = self.prose.split("](").skip(1).filter_map(|rest| rest.split(')').next());
        targets
            .filter(|target| !target.contains("://"))
            .map(|target| {
                let (file, anchor) =
                    target.split_once('#').map_or((target, None), |(file, at)| (file, Some(at)));
                let file = if file.is_empty() { own.clone() } else { own.with_file_name(file) };
                (file.canonicalize().unwrap_or(file), anchor)
            })
            .collect()
    }

    /// The names in table columns and paragraphs that start with "Test".
    fn cited_tests(&self) -> Vec<&str> {
        let mut names = Vec::new();
        for paragraph in self.prose.split("\n\n").map(str::trim) {
            if paragraph.starts_with("Test:") || paragraph.starts_with("Tests:") {
                names.extend(code_spans(paragraph));
            } else if paragraph.starts_with('|') {
                let mut rows = paragraph.lines().map(|row| row.split('|').map(str::trim));
                let mut header = rows.next().expect("a table has a header");
                if let Some(column) = header.position(|cell| cell.starts_with("Test")) {
                    names.extend(rows.filter_map(|mut row| row.nth(column)).flat_map(code_spans));
                }
            }
        }
        names
    }
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// The files under `dir` with this extension, relative to the repository's root.
fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root().join(dir)).expect("a directory").flatten() {
        let path = dir.join(entry.file_name());
        if entry.path().is_dir() && !path.ends_with("target") {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|own| own == extension) {
            found.push(path);
        }
    }
    found
}

fn pages() -> Vec<Page> {
    let top = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md"].map(PathBuf::from);
    top.into_iter().chain(files(Path::new("docs"), "md")).map(|path| Page::read(&path)).collect()
}

fn rust_files() -> Vec<PathBuf> {
    SOURCE_DIRS.iter().flat_map(|dir| files(Path::new(dir), "rs")).collect()
}

fn code_spans(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

/// The numbers in phrases such as "rule 5" and "rules 1, 3 and 4".
fn cited_rules(text: &str) -> Vec<u32> {
    let mut numbers = Vec::new();
    let mut in_citation = false;
    for word in text.split(|c: char| !c.is_alphanumeric()).filter(|word| !word.is_empty()) {
        match (word.to_lowercase().as_str(), word.parse()) {
            ("rule" | "rules", _) => in_citation = true,
            (_, Ok(number)) if in_citation => numbers.push(number),
            ("and", _) => {}
            _ => in_citation = false,
        }
    }
    numbers
}

fn assert_none(problems: &[String]) {
    assert!(problems.is_empty(), "\n{}", problems.join("\n"));
}

#[test]
fn links_and_anchors_exist() {
    let mut problems = Vec::new();
    for page in pages() {
        for (target, anchor) in page.links() {
            let (from, to) = (page.path.display(), target.display());
            if !target.exists() {
                problems.push(format!("{from} links to {to}, which does not exist"));
            } else if let Some(anchor) = anchor
                && !Page::read(&target).anchors().contains(anchor)
            {
                problems.push(format!("{from} links to #{anchor}, which {to} does not have"));
            }
        }
    }
    assert_none(&problems);
}

#[test]
fn no_page_has_a_marker_of_a_merge_conflict() {
    let marked = pages().into_iter().filter(|page| page.prose.contains("<<<<<<< "));
    assert_none(&Vec::from_iter(marked.map(|page| page.path.display().to_string())));
}

#[test]
fn an_index_links_to_every_page() {
    let pages = pages();
    let indexes = pages.iter().filter(|page| {
        !page.path.starts_with("docs") || page.path.as_path() == Path::new(INDEX_PAGE)
    });
    let mut linked: BTreeSet<PathBuf> = indexes.flat_map(Page::links).map(|link| link.0).collect();
    linked.insert(root().join("README.md"));
    for page in &pages {
        assert!(linked.contains(&root().join(&page.path)), "no link to {}", page.path.display());
    }
}

#[test]
fn cited_paths_exist() {
    let (mut cited, mut problems) = (0, Vec::new());
    for page in pages() {
        let spans = code_spans(&page.prose).chain([page.code.as_str()]);
        for word in spans.flat_map(str::split_whitespace) {
            // A source file must be cited by its full path, or a move would go unnoticed.
            if word.ends_with(".rs") || SOURCE_DIRS.iter().any(|dir| word.starts_with(dir)) {
                cited += 1;
                if !root().join(word).exists() {
                    problems.push(format!("{} cites the missing {word}", page.path.display()));
                }
            }
        }
    }
    assert_none(&problems);
    assert!(cited >= 20, "only {cited} paths were recognized");
}

#[test]
fn cited_make_targets_exist() {
    let makefile = read("Makefile");
    let mut cited = BTreeSet::new();
    for page in pages() {
        for command in code_spans(&page.prose).chain(page.code.lines()) {
            let Some(arguments) = command.strip_prefix("make ") else { continue };
            let targets =
                arguments.split_whitespace().take_while(|word| !word.contains(['#', '=']));
            cited.extend(targets.map(str::to_owned));
        }
    }
    assert!(cited.contains("run") && cited.contains("test"), "{cited:?}");
    cited.retain(|target| !makefile.contains(&format!("\n{target}:")));
    assert!(cited.is_empty(), "the Makefile lacks {cited:?}");
}

#[test]
fn cited_tests_exist() {
    let sources: String = rust_files().iter().map(read).collect();
    let (mut cited, mut problems) = (0, Vec::new());
    for page in pages() {
        for name in page.cited_tests() {
            cited += 1;
            let is_defined = |parameters| sources.contains(&format!("fn {name}({parameters}) {{"));
            if !["", "site: Site"].into_iter().any(is_defined) {
                problems.push(format!("{} cites the missing test {name}", page.path.display()));
            }
        }
    }
    assert_none(&problems);
    assert!(cited >= 20, "only {cited} tests were recognized");
}

#[test]
fn cited_rules_exist() {
    let defined: Vec<u32> = read(RULES_PAGE)
        .lines()
        .filter_map(|line| line.strip_prefix("### Rule ")?.split(':').next()?.parse().ok())
        .collect();
    assert!(defined.iter().copied().eq((1..).take(defined.len())), "misnumbered: {defined:?}");

    let comments = rust_files().into_iter().map(|path| {
        let source = read(&path);
        let lines: Vec<&str> = source.lines().filter_map(|l| Some(l.split_once("//")?.1)).collect();
        (path, lines.join("\n"))
    });
    let (mut cited, mut problems) = (0, Vec::new());
    for (path, text) in comments.chain(pages().into_iter().map(|page| (page.path, page.prose))) {
        for rule in cited_rules(&text) {
            cited += 1;
            if !defined.contains(&rule) {
                problems.push(format!("{} cites the missing rule {rule}", path.display()));
            }
        }
    }
    assert_none(&problems);
    assert!(cited >= 50, "only {cited} citations were recognized");
}

#[test]
fn every_flag_is_in_the_configuration_reference() {
    let options = read("crates/shanghai/src/config.rs");
    let reference = read("docs/reference/configuration.md");
    let mut flags: Vec<String> = options
        .split("#[arg(long")
        .skip(1)
        .filter_map(|rest| rest.split_once("pub ")?.1.split(':').next())
        .map(|field| format!("`--{}`", field.replace('_', "-")))
        .collect();
    assert!(flags.len() >= 10, "only {flags:?} were recognized");
    flags.retain(|flag| !reference.contains(flag));
    assert!(flags.is_empty(), "docs/reference/configuration.md lacks {flags:?}");
}
