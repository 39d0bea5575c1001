//! The YAML and XML formats, laid out as PostgreSQL's.

use super::output::{Document, Shape, blanks};

/// Indentation carries the structure, so groups and lists below this depth use the flow style, which needs none.
const BLOCK_DEPTH_MAX: usize = 200;

#[derive(Default)]
pub(super) struct Yaml {
    out: String,
    /// How many groups and lists are open.
    depth: usize,
    /// The next member is the first of a list item or of a flow collection, and continues the line.
    is_first: bool,
}

impl Yaml {
    fn is_flow(&self) -> bool {
        self.depth > BLOCK_DEPTH_MAX
    }

    /// Starts a property, or an item of a list if `name` is `None`.
    fn member(&mut self, name: Option<&str>) {
        if !std::mem::take(&mut self.is_first) {
            if self.is_flow() {
                self.out.push_str(", ");
            } else {
                self.out.push('\n');
                self.out.push_str(&blanks(2 * (self.depth - 1)));
            }
        }
        match name {
            Some(name) => {
                self.out.push_str(name);
                self.out.push_str(": ");
            }
            None if self.is_flow() => {}
            None => self.out.push_str("- "),
        }
    }
}

impl Document for Yaml {
    fn open(&mut self, name: Option<&str>, shape: Shape) {
        if self.depth > 0 {
            self.member(name);
        }
        self.depth += 1;
        self.is_first = name.is_none() || self.is_flow();
        if self.is_flow() {
            self.out.push(if shape == Shape::List { '[' } else { '{' });
        }
    }

    fn close(&mut self, shape: Shape) {
        if self.is_flow() {
            self.out.push(if shape == Shape::List { ']' } else { '}' });
        }
        self.depth -= 1;
        self.is_first = false;
    }

    fn raw(&mut self, name: &str, value: &str) {
        self.member(Some(name));
        self.out.push_str(value);
    }

    fn string(&mut self, name: &str, value: &str) {
        self.member(Some(name));
        datum::json::escape(value, &mut self.out);
    }

    fn strings<S: AsRef<str>>(&mut self, name: &str, values: &[S]) {
        self.open(Some(name), Shape::List);
        for value in values {
            self.member(None);
            datum::json::escape(value.as_ref(), &mut self.out);
        }
        self.close(Shape::List);
    }

    fn finish(self) -> String {
        self.out
    }
}

#[derive(Default)]
pub(super) struct Xml {
    out: String,
    /// The names of the open elements, outermost first.
    open: Vec<String>,
}

impl Xml {
    fn line(&mut self, text: &str) {
        if !self.out.is_empty() {
            self.out.push('\n');
        }
        self.out.push_str(&blanks(2 * self.open.len()));
        self.out.push_str(text);
    }
}

impl Document for Xml {
    fn open(&mut self, name: Option<&str>, _: Shape) {
        let tag = tag(name.unwrap_or(match self.open.len() {
            0 => "explain",
            1 => "Query",
            _ if self.open.last().is_some_and(|list| list == "Unused-Hints") => "Unused-Hint",
            _ => "Plan",
        }));
        let namespace = " xmlns=\"http://www.postgresql.org/2009/explain\"";
        let attributes = if self.open.is_empty() { namespace } else { "" };
        self.line(&format!("<{tag}{attributes}>"));
        self.open.push(tag);
    }

    fn close(&mut self, _: Shape) {
        if let Some(tag) = self.open.pop() {
            self.line(&format!("</{tag}>"));
        }
    }

    fn raw(&mut self, name: &str, value: &str) {
        let tag = tag(name);
        self.line(&format!("<{tag}>{value}</{tag}>"));
    }

    fn string(&mut self, name: &str, value: &str) {
        let value = value.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;");
        self.raw(name, &value.replace('\r', "&#x0d;"));
    }

    fn strings<S: AsRef<str>>(&mut self, name: &str, values: &[S]) {
        self.open(Some(name), Shape::List);
        for value in values {
            self.string("Item", value.as_ref());
        }
        self.close(Shape::List);
    }

    fn finish(self) -> String {
        self.out
    }
}

/// `Node Type` becomes `Node-Type`.
fn tag(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "-")
}
