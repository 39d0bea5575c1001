//! CREATE.

use super::cursor::Parser;
use crate::ast::{
    ColumnClause, CreateAsSource, CreateIndexStmt, CreateSequenceStmt, CreateTableAsStmt,
    CreateTableStmt, Expr, Ident, IndexElement, ObjectName, OptionValue, SequenceOption, Stmt,
    StoredText, TableElement, TableRef,
};
use crate::ast::{CteBody, CteDef, FromItem, Query, Select, SelectItem, SetExpr, With};
use crate::error::Result;
use crate::lexer::Tok;
use crate::options::ExecuteInto;
use crate::schema::{CheckOption, OnCommit, TEMPORARY_ALIAS, names_temporary_schema};

static LIKE_OPTIONS: [&str; 9] = [
    "comments",
    "compression",
    "constraints",
    "defaults",
    "generated",
    "identity",
    "indexes",
    "statistics",
    "storage",
];

impl Parser<'_> {
    pub(super) fn create(&mut self) -> Result<Stmt> {
        let start = self.at;
        self.expect_word("create")?;
        let or_replace = self.accept_words(&["or", "replace"]);
        let mut temporary = false;
        let mut unlogged = false;
        self.accept_one_of(&["global", "local"]);
        if self.accept_one_of(&["temporary", "temp"]).is_some() {
            temporary = true;
        } else if self.unlogged() {
            unlogged = true;
        }
        let Tok::Word(word) = self.peek() else { return Err(self.unexpected()) };
        match word.as_str() {
            "table" => self.create_table(start, temporary, unlogged),
            "view" | "recursive" => self.create_view(or_replace, temporary),
            "sequence" => self.create_sequence(temporary),
            "unique" | "index" => self.create_index(),
            "database" => self.create_database(),
            "schema" => self.create_schema(),
            "user" if self.at_user_mapping() => self.unsupported("CREATE USER MAPPING"),
            "role" | "user" | "group" => self.create_role(),
            "access" => self.unsupported("CREATE ACCESS METHOD"),

            "materialized" => self.create_materialized_view(),
            "function" | "procedure" => self.create_routine(or_replace),
            "trigger" | "constraint" => self.create_trigger(or_replace),
            "event" => self.create_event_trigger(),
            "type" => self.create_type(),
            "domain" => self.create_domain(),
            "extension" => self.create_extension(),
            "aggregate" => self.create_aggregate(or_replace),
            "operator" => self.create_operator(),
            "cast" => self.create_cast(),
            "collation" => self.create_collation(),
            "conversion" | "default" => self.unsupported("CREATE CONVERSION"),
            "foreign" => self.unsupported("CREATE FOREIGN TABLE"),
            "server" => self.unsupported("CREATE SERVER"),
            "language" | "trusted" | "procedural" => self.unsupported("CREATE LANGUAGE"),
            "policy" => self.create_policy(),
            "publication" => self.create_publication(),
            "subscription" => self.create_subscription(),
            "rule" => self.unsupported("CREATE RULE"),
            "statistics" => self.create_statistics(),
            "tablespace" => self.unsupported("CREATE TABLESPACE"),
            "text" => self.create_text_search(),
            _ => Err(self.unexpected()),
        }
    }

    // ---- tables ----

    fn create_table(&mut self, start: usize, temporary: bool, unlogged: bool) -> Result<Stmt> {
        self.expect_word("table")?;
        let if_not_exists = self.if_not_exists();
        let name = self.new_relation_name(temporary)?;
        let of_type = self.accept_word("of").then(|| self.object_name()).transpose()?;
        let ((columns, elements), partition_of) = if of_type.is_some() {
            ((Vec::new(), Some(self.partition_elements()?)), None)
        } else if self.accept_words(&["partition", "of"]) {
            let (parent, elements) = (self.object_name()?, self.partition_elements()?);
            ((Vec::new(), Some(elements)), Some((parent, self.partition_bound()?)))
        } else {
            (self.table_elements()?, None)
        };
        let inherits =
            match partition_of.is_none() && of_type.is_none() && self.accept_word("inherits") {
                true => self.parenthesised(|p| p.list(|p| p.object_name()))?,
                false => Vec::new(),
            };
        let partition_by = self.partition_by()?;
        if self.accept_word("using") {
            self.table_access_method()?;
        }
        let options = match self.at_word("with") && self.peek_at(1) == &Tok::LParen {
            true => {
                self.advance();
                self.table_options()?
            }
            false => {
                self.accept_words(&["without", "oids"]);
                Vec::new()
            }
        };
        let on_commit = self.on_commit()?;
        if self.accept_word("tablespace") {
            self.tablespace()?;
        }
        let is_plain = partition_by.is_none() && partition_of.is_none() && inherits.is_empty();
        if is_plain && of_type.is_none() && self.accept_word("as") {
            if self.at_word("execute") {
                return self.execute_into_table(start);
            }
            let query = CreateAsSource::Query(Box::new(self.query()?));
            let with_data = self.data_clause()?;
            return Ok(Stmt::CreateTableAs(Box::new(CreateTableAsStmt {
                name,
                unlogged,
                if_not_exists,
                on_commit,
                columns,
                options,
                query,
                with_data,
            })));
        }
        let Some(elements) = elements else { return Err(self.unexpected()) };
        Ok(Stmt::CreateTable(Box::new(CreateTableStmt {
            name,
            if_not_exists,
            on_commit,
            unlogged,
            elements,
            options,
            partition_by,
            partition_of,
            inherits,
            of_type,
        })))
    }

    /// TEMPORARY means the same as the schema `pg_temp`, so the name gets that schema.
    pub(super) fn new_relation_name(&mut self, temporary: bool) -> Result<ObjectName> {
        let mut name = self.object_name()?;
        match name.schema() {
            None if temporary => name
                .parts
                .insert(0, Ident { name: TEMPORARY_ALIAS.to_owned(), ..name.parts[0].clone() }),
            Some(schema) if temporary && !names_temporary_schema(schema) => {
                return Err(sql_error::SqlError::temporary_in_permanent_schema());
            }
            _ => {}
        }
        Ok(name)
    }

    fn on_commit(&mut self) -> Result<OnCommit> {
        if !self.accept_words(&["on", "commit"]) || self.accept_words(&["preserve", "rows"]) {
            return Ok(OnCommit::PreserveRows);
        }
        if self.accept_word("drop") {
            return Ok(OnCommit::Drop);
        }
        self.expect_words(&["delete", "rows"]).map(|()| OnCommit::DeleteRows)
    }

    /// `WITH [NO] DATA`, if it comes next.
    fn data_clause(&mut self) -> Result<bool> {
        if !self.accept_word("with") {
            return Ok(true);
        }
        let with_data = !self.accept_word("no");
        self.expect_word("data").map(|()| with_data)
    }

    fn create_materialized_view(&mut self) -> Result<Stmt> {
        self.expect_words(&["materialized", "view"])?;
        let (if_not_exists, name, columns) =
            (self.if_not_exists(), self.object_name()?, self.optional_name_list()?);
        if self.accept_word("using") {
            self.table_access_method()?;
        }
        let options = if self.accept_word("with") { self.table_options()? } else { Vec::new() };
        if self.accept_word("tablespace") {
            self.tablespace()?;
        }
        self.expect_word("as")?;
        let (start, pos) = (self.at, self.pos());
        let query = CreateAsSource::Materialized(
            Box::new(self.query()?),
            (self.text_since(start).to_owned(), pos),
        );
        let (on_commit, with_data) = (OnCommit::default(), self.data_clause()?);
        Ok(Stmt::CreateTableAs(Box::new(CreateTableAsStmt {
            name,
            unlogged: false,
            if_not_exists,
            on_commit,
            columns,
            options,
            query,
            with_data,
        })))
    }

    pub(super) fn refresh(&mut self) -> Result<Stmt> {
        self.expect_words(&["refresh", "materialized", "view"])?;
        let (concurrently, name) = (self.accept_word("concurrently"), self.object_name()?);
        Ok(Stmt::Refresh { name, concurrently, with_data: self.data_clause()? })
    }

    /// After the AS of a CREATE TABLE that begins at the token `start`.
    fn execute_into_table(&mut self, start: usize) -> Result<Stmt> {
        let before = self.text_since(start).to_owned();
        let mut stmt = self.execute()?;
        if let Stmt::Execute { into, .. } = &mut stmt {
            *into = Some(ExecuteInto { before, with_data: self.data_clause()? });
        }
        Ok(stmt)
    }

    /// `(a int, ...)`, or `(a, b)` of CREATE TABLE AS, or nothing.
    fn table_elements(&mut self) -> Result<(Vec<Ident>, Option<Vec<TableElement>>)> {
        if self.peek() != &Tok::LParen {
            return Ok((Vec::new(), None));
        }
        if self.peek_at(1) == &Tok::RParen {
            self.advance();
            self.advance();
            return Ok((Vec::new(), Some(Vec::new())));
        }
        if matches!(self.peek_at(2), Tok::Comma | Tok::RParen) {
            return Ok((self.name_list()?, None));
        }
        let elements = self.parenthesised(|p| p.list(|p| p.table_element()))?;
        Ok((Vec::new(), Some(elements)))
    }

    fn table_element(&mut self) -> Result<TableElement> {
        if self.at_word("like") {
            self.advance();
            let table = self.object_name()?;
            let mut including = Vec::new();
            while let Some(which) = self.accept_one_of(&["including", "excluding"]) {
                let words = match self.accept_one_of(&LIKE_OPTIONS) {
                    Some(at) => &LIKE_OPTIONS[at..=at],
                    None => self.expect_word("all").map(|()| &LIKE_OPTIONS[..])?,
                };
                including.retain(|word: &String| !words.contains(&word.as_str()));
                if which == 0 {
                    including.extend(words.iter().map(|word| (*word).to_owned()));
                }
            }
            return Ok(TableElement::Like { table, including });
        }
        match self.table_constraint()? {
            Some(constraint) => Ok(TableElement::Constraint(constraint)),
            None => Ok(TableElement::Column(self.column_clause()?)),
        }
    }

    pub(super) fn column_clause(&mut self) -> Result<ColumnClause> {
        let name = self.name()?;
        self.column_clause_named(name)
    }

    pub(super) fn column_clause_named(&mut self, name: Ident) -> Result<ColumnClause> {
        let ty = self.type_name()?;
        let mut clause = ColumnClause { name, ty, collation: None, constraints: Vec::new() };
        loop {
            if self.accept_word("collate") {
                clause.collation = Some(self.object_name()?);
                continue;
            }
            if self.column_storage()? {
                continue;
            }
            let Some(constraint) = self.column_constraint(&clause.name)? else { return Ok(clause) };
            clause.constraints.push(constraint);
        }
    }

    /// An expression together with its text.
    pub(super) fn stored(
        &mut self,
        inner: impl FnOnce(&mut Self) -> Result<Expr>,
    ) -> Result<StoredText> {
        let (start, pos) = (self.at, self.pos());
        let expr = inner(self)?;
        Ok(StoredText { expr, sql: self.text_since(start).to_string(), pos })
    }

    /// `(fillfactor = 70, toast.x = on, y)`
    pub(super) fn storage_options(&mut self) -> Result<Vec<(String, String)>> {
        self.parenthesised(|p| {
            p.list(|p| {
                let name = p.option_name()?;
                if !p.accept_op("=") {
                    return Ok((name, "true".to_string()));
                }
                let value = match p.peek() {
                    Tok::Str(v) | Tok::Word(v) | Tok::Quoted(v) | Tok::Int(v) | Tok::Decimal(v) => {
                        v.clone()
                    }
                    Tok::Op(_) if name.starts_with("n_distinct") => {
                        return Ok((name, p.signed_number()?));
                    }
                    Tok::Op(sign) if sign == "-" => {
                        return Err(sql_error::SqlError::unsupported(
                            "a negative storage parameter",
                        ));
                    }
                    _ => return Err(p.unexpected()),
                };
                p.advance();
                Ok((name, value))
            })
        })
    }

    pub(super) fn option_name(&mut self) -> Result<String> {
        let mut name = self.label()?.name;
        while self.accept(&Tok::Dot) {
            name = format!("{name}.{}", self.label()?.name);
        }
        Ok(name)
    }

    // ---- views, sequences, indexes ----

    fn create_view(&mut self, or_replace: bool, temporary: bool) -> Result<Stmt> {
        let is_recursive = self.accept_word("recursive");
        self.expect_word("view")?;
        let name = self.new_relation_name(temporary)?;
        let columns = if is_recursive { self.name_list()? } else { self.optional_name_list()? };
        let mut options =
            if self.accept_word("with") { self.view_parameters()? } else { Default::default() };
        self.expect_word("as")?;
        let (start, pos) = (self.at, self.pos());
        let mut query = Box::new(self.query()?);
        let mut definition = (self.text_since(start).to_string(), pos);
        if is_recursive {
            (query, definition.0) = recursive_query(&name, &columns, query, &definition.0);
        }
        if self.accept_word("with") {
            let is_local = self.accept_one_of(&["cascaded", "local"]) == Some(1);
            self.expect_words(&["check", "option"])?;
            options.check_option =
                Some(if is_local { CheckOption::Local } else { CheckOption::Cascaded });
        }
        Ok(Stmt::CreateView { name, or_replace, columns, query, definition, options })
    }

    fn create_sequence(&mut self, temporary: bool) -> Result<Stmt> {
        self.expect_word("sequence")?;
        let if_not_exists = self.if_not_exists();
        let name = self.new_relation_name(temporary)?;
        let options = self.sequence_options()?;
        Ok(Stmt::CreateSequence(Box::new(CreateSequenceStmt { name, if_not_exists, options })))
    }

    pub(super) fn parenthesised_sequence_options(&mut self) -> Result<Vec<SequenceOption>> {
        match self.peek() {
            Tok::LParen => self.parenthesised(|p| p.sequence_options()),
            _ => Ok(Vec::new()),
        }
    }

    pub(super) fn sequence_options(&mut self) -> Result<Vec<SequenceOption>> {
        let mut options = Vec::new();
        loop {
            let option = if self.accept_word("as") {
                SequenceOption::As(self.type_name()?)
            } else if self.accept_words(&["sequence", "name"]) {
                SequenceOption::Name(self.object_name()?)
            } else if self.accept_word("start") {
                self.accept_word("with");
                SequenceOption::Start(self.integer()?)
            } else if self.accept_word("increment") {
                self.accept_word("by");
                SequenceOption::Increment(self.integer()?)
            } else if self.accept_words(&["no", "minvalue"]) {
                SequenceOption::Min(None)
            } else if self.accept_words(&["no", "maxvalue"]) {
                SequenceOption::Max(None)
            } else if self.accept_words(&["no", "cycle"]) {
                SequenceOption::Cycle(false)
            } else if self.accept_word("minvalue") {
                SequenceOption::Min(Some(self.integer()?))
            } else if self.accept_word("maxvalue") {
                SequenceOption::Max(Some(self.integer()?))
            } else if self.accept_word("cache") {
                SequenceOption::Cache(self.integer()?)
            } else if self.accept_word("cycle") {
                SequenceOption::Cycle(true)
            } else if self.accept_words(&["owned", "by"]) {
                SequenceOption::OwnedBy(match self.accept_word("none") {
                    true => None,
                    false => Some(self.object_name()?),
                })
            } else if self.accept_word("restart") {
                let with = self.accept_word("with");
                SequenceOption::Restart(
                    match with || matches!(self.peek(), Tok::Int(_) | Tok::Op(_)) {
                        true => Some(self.integer()?),
                        false => None,
                    },
                )
            } else {
                return Ok(options);
            };
            options.push(option);
        }
    }

    fn create_index(&mut self) -> Result<Stmt> {
        let unique = self.accept_word("unique");
        self.expect_word("index")?;
        let concurrently = self.accept_word("concurrently");
        let if_not_exists = self.if_not_exists();
        let name = match self.at_word("on") {
            true => None,
            false => Some(self.name()?),
        };
        self.expect_word("on")?;
        let TableRef { name: table, only } = self.table_ref()?;
        let method = match self.accept_word("using") {
            true => Some(self.name()?),
            false => None,
        };
        let columns = self.parenthesised(|p| p.list(|p| p.index_element()))?;
        let include = match self.accept_word("include") {
            true => self.name_list()?,
            false => Vec::new(),
        };
        let nulls_not_distinct = self.nulls_not_distinct();
        let options = self.index_parameters()?;
        if self.accept_word("tablespace") {
            self.tablespace()?;
        }
        let filter = match self.accept_word("where") {
            true => Some(self.stored(|p| p.expr())?),
            false => None,
        };
        Ok(Stmt::CreateIndex(Box::new(CreateIndexStmt {
            name,
            table,
            only,
            unique,
            concurrently,
            if_not_exists,
            method,
            columns,
            include,
            nulls_not_distinct,
            options,
            filter,
        })))
    }

    /// A column or an expression, with its collation and operator class.
    pub(super) fn unordered_element(&mut self) -> Result<IndexElement> {
        let key = self.stored(Self::expr)?;
        let has_class = matches!(self.peek(), Tok::Word(_) | Tok::Quoted(_))
            && !self.at_one_of(&["asc", "desc", "nulls", "with"]);
        let class = has_class.then(|| self.object_name()).transpose()?;
        if has_class && self.peek() == &Tok::LParen {
            self.operator_class_parameters()?;
        }
        Ok(IndexElement { key, class, descending: false, nulls_first: None })
    }

    pub(super) fn index_element(&mut self) -> Result<IndexElement> {
        let element = self.unordered_element()?;
        let descending = self.accept_one_of(&["asc", "desc"]) == Some(1);
        let nulls_first = match self.accept_word("nulls") {
            true => match self.accept_one_of(&["first", "last"]) {
                Some(which) => Some(which == 0),
                None => return Err(self.unexpected()),
            },
            false => None,
        };
        Ok(IndexElement { descending, nulls_first, ..element })
    }

    // ---- databases and schemas ----

    fn create_database(&mut self) -> Result<Stmt> {
        self.expect_word("database")?;
        let name = self.name()?;
        self.accept_word("with");
        let options = self.database_options()?;
        let as_of = self.as_of_system_time()?.map(|(time, _)| time);
        Ok(Stmt::CreateDatabase { name, options, as_of })
    }

    pub(super) fn database_options(&mut self) -> Result<Vec<(Ident, OptionValue)>> {
        let mut options = Vec::new();
        while matches!(self.peek(), Tok::Word(_)) && !self.at_word("as") {
            let mut name = self.label()?;
            if name.name == "connection" && self.accept_word("limit") {
                name.name = "connection_limit".to_string();
            }
            self.accept_op("=");
            let value = match self.peek() {
                Tok::Str(text) => OptionValue::Str(text.clone()),
                Tok::Word(word) if word == "default" => OptionValue::Default,
                Tok::Word(word) | Tok::Quoted(word) => OptionValue::Word(word.clone()),
                Tok::Int(_) | Tok::Op(_) => {
                    options.push((name, OptionValue::Number(self.integer()?.to_string())));
                    continue;
                }
                _ => return Err(self.unexpected()),
            };
            self.advance();
            options.push((name, value));
        }
        Ok(options)
    }

    fn create_schema(&mut self) -> Result<Stmt> {
        self.expect_word("schema")?;
        let if_not_exists = self.if_not_exists();
        let name = match self.at_word("authorization") {
            true => None,
            false => Some(self.name()?),
        };
        let authorization = match self.accept_word("authorization") {
            true => Some(self.role_spec()?),
            false => None,
        };
        let mut elements = Vec::new();
        while self.at_one_of(&["create", "grant"]) {
            elements.push(self.nested_statement()?);
        }
        Ok(Stmt::CreateSchema { name, authorization, if_not_exists, elements })
    }
}

/// `WITH RECURSIVE view (columns) AS (query) SELECT * FROM view`, and its text.
fn recursive_query(
    view: &ObjectName,
    columns: &[Ident],
    query: Box<Query>,
    text: &str,
) -> (Box<Query>, String) {
    let (name, pos) = (Ident { name: view.name().to_owned(), pos: view.pos() }, view.pos());
    let quoted = |own: &Ident| format!("\"{}\"", own.name.replace('"', "\"\""));
    let (own, list) = (quoted(&name), Vec::from_iter(columns.iter().map(quoted)).join(", "));
    let from = FromItem::Table {
        name: ObjectName { parts: vec![name.clone()] },
        alias: None,
        sample: None,
        only: false,
    };
    let select = Select {
        distinct: None,
        items: vec![SelectItem::Star { qualifier: Vec::new(), pos }],
        into: None,
        from: vec![from],
        filter: None,
        group: Vec::new(),
        group_distinct: false,
        having: None,
        windows: Vec::new(),
        pos,
    };
    let cte = CteDef {
        name,
        columns: columns.to_vec(),
        materialized: None,
        body: CteBody::Query(query),
        search: None,
        cycle: None,
    };
    let whole = Query {
        with: Some(With { recursive: true, ctes: vec![cte] }),
        body: SetExpr::Select(Box::new(select)),
        order: Vec::new(),
        limit: None,
        offset: None,
        with_ties: false,
        locking: Vec::new(),
    };
    (Box::new(whole), format!("WITH RECURSIVE {own} ({list}) AS ({text}) SELECT * FROM {own}"))
}
