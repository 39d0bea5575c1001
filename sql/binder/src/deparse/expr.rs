//! Operators and the other constructs of expressions.

use super::literal::quoted;
use super::reference::is_star;
use super::{Printer, Style};
use datum::keywords::quote_identifier;
use datum::{ColumnType, SqlType};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, LikeKind, Quantified, Query, Subscript};

/// A printed expression.
pub(super) struct Text {
    pub sql: String,
    pub shape: Shape,
}

/// What decides whether an expression needs parentheses in the pretty style.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Shape {
    Atom,
    /// 1 for `+` and `-`; 2 for `*`, `/` and `%`.
    Arithmetic(u8),
    /// Any other operator, a test or a subquery.
    Operator,
    Not,
    And,
    Or,
    /// `= ANY (array)`.
    Quantified,
}

#[derive(Clone, Copy)]
pub(super) enum Parent {
    Cast,
    /// With whether the operand is on the left.
    Other(Shape, bool),
}

impl Text {
    pub(super) fn atom(sql: String) -> Self {
        Self { sql, shape: Shape::Atom }
    }
}

impl Printer<'_> {
    /// The other styles parenthesize every construct.
    fn shaped(&self, sql: String, shape: Shape) -> Text {
        Text { sql: if self.style == Style::Pretty { sql } else { format!("({sql})") }, shape }
    }

    pub(super) fn within(&self, text: Text, parent: Parent) -> String {
        use Shape::{And, Arithmetic, Atom, Not, Operator, Or};
        let is_clear = match (text.shape, parent) {
            (Atom, _) => true,
            (Arithmetic(own), Parent::Other(Arithmetic(outer), is_left)) => {
                own > outer || (own == outer && is_left)
            }
            (Arithmetic(_) | Operator, Parent::Other(Not | And | Or, _)) => true,
            (Not | And, Parent::Other(And | Or, _)) | (Or, Parent::Other(Or, _)) => true,
            _ => false,
        };
        if is_clear || self.style != Style::Pretty { text.sql } else { format!("({})", text.sql) }
    }

    /// An operand of a test or of a keyword operator.
    pub(super) fn operand(&mut self, ast: &Ast, to: Option<&SqlType>) -> Result<String> {
        let text = self.converted(ast, to)?;
        Ok(self.within(text, Parent::Other(Shape::Operator, true)))
    }

    pub(super) fn expr(&mut self, ast: &Ast) -> Result<Text> {
        let text = self.deeper(|p| match p.defined_syntax(ast)? {
            Some(text) => Ok(text),
            None => p.expr_here(ast),
        })?;
        self.with_defined_cast(ast, text)
    }

    pub(super) fn exprs(&mut self, list: &[Ast], to: Option<&SqlType>) -> Result<String> {
        self.list(list, |p, ast| Ok(p.converted(ast, to)?.sql))
    }

    fn expr_here(&mut self, ast: &Ast) -> Result<Text> {
        let atom = |sql: String| Ok(Text::atom(sql));
        let is = |negated: bool| if negated { "IS NOT" } else { "IS" };
        match &ast.kind {
            ExprKind::Null => atom("NULL".to_owned()),
            ExprKind::Bool(value) => atom(value.to_string()),
            ExprKind::Str(text) => atom(self.bare_literal(ast, text)),
            ExprKind::Int(digits) | ExprKind::Decimal(digits) if self.style == Style::Stored => {
                atom(digits.clone())
            }
            ExprKind::Int(_) | ExprKind::Decimal(_) | ExprKind::Bits { .. } => {
                let note = self.notes.of(ast);
                let text = note.and_then(|note| {
                    Some((self.output(note.value.as_ref()?, &note.ty.ty)?, &note.ty))
                });
                let (text, ty) = text.ok_or_else(|| {
                    SqlError::new(sqlstate::INTERNAL_ERROR, "a constant was not bound")
                })?;
                atom(self.constant(&text, ty))
            }
            ExprKind::Param(number) => atom(self.parameter(*number as usize)),
            ExprKind::Default => atom("DEFAULT".to_owned()),
            ExprKind::Column(parts) | ExprKind::Star(parts) => atom(self.reference(ast, parts)),
            ExprKind::Field(record, name) => self.field(record, &name.name).map(Text::atom),
            ExprKind::FieldStar(record) => atom(format!("({}).*", self.single(record)?)),
            ExprKind::Subscript(array, subscripts) => self.subscript(array, subscripts),
            ExprKind::Unary(op, arg) => {
                let types = self.operand_types(&op.name, &[self.type_of(arg)]);
                let arg = self.operand(arg, types.first())?;
                Ok(self.shaped(
                    format!("{} {arg}", self.operator_name(&op.name, &types)),
                    Shape::Operator,
                ))
            }
            ExprKind::Binary(op, left, right) => self.binary(&op.name, left, right),
            ExprKind::And(terms) | ExprKind::Or(terms) => {
                let terms: Result<Vec<_>> =
                    terms.iter().map(|term| self.converted(term, Some(&SqlType::Bool))).collect();
                Ok(self.junction(terms?, matches!(ast.kind, ExprKind::And(_))))
            }
            ExprKind::Not(arg) => {
                let arg = self.converted(arg, Some(&SqlType::Bool))?;
                Ok(self.not(arg))
            }
            ExprKind::IsNull(arg, negated) => {
                let arg = self.operand(arg, None)?;
                Ok(self.shaped(format!("{arg} {} NULL", is(*negated)), Shape::Operator))
            }
            ExprKind::IsBool(arg, value, negated) => {
                let word = value.map_or("UNKNOWN", |value| if value { "TRUE" } else { "FALSE" });
                let arg = self.operand(arg, Some(&SqlType::Bool))?;
                Ok(self.shaped(format!("{arg} {} {word}", is(*negated)), Shape::Operator))
            }
            ExprKind::IsDistinct(left, right, negated) if self.style == Style::Stored => {
                self.infix("=", &format!("{} DISTINCT FROM", is(*negated)), left, right)
            }
            ExprKind::IsDistinct(left, right, negated) => {
                let distinct = self.infix("=", "IS DISTINCT FROM", left, right)?;
                Ok(if *negated { self.not(distinct) } else { distinct })
            }
            ExprKind::Between { expr, low, high, negated, symmetric } => {
                self.between(expr, [low, high], *negated, *symmetric)
            }
            ExprKind::InList { expr, list, negated } => self.in_list(expr, list, *negated),
            ExprKind::InQuery { expr, query, negated } if self.style == Style::Stored => {
                self.quantified_query(expr, if *negated { "NOT IN" } else { "IN" }, query)
            }
            ExprKind::InQuery { expr, query, negated } => {
                let within = self.quantified_query(expr, "IN", query)?;
                Ok(if *negated { self.not(within) } else { within })
            }
            ExprKind::Like { kind, expr, pattern, escape, negated } => {
                self.like(*kind, expr, pattern, escape.as_deref(), *negated)
            }
            ExprKind::Quantified { op, all, left, right } => {
                let words = format!("{} {}", op.name, if *all { "ALL" } else { "ANY" });
                match right {
                    Quantified::Query(query) => self.quantified_query(left, &words, query),
                    Quantified::Array(array) => {
                        let element =
                            self.type_of(array).element_type().unwrap_or(SqlType::Unknown);
                        let types = self.operand_types(&op.name, &[self.type_of(left), element]);
                        let to = types.get(1).cloned().map(SqlType::array_of);
                        let ty = ColumnType::plain(self.type_of(array));
                        let mut uncast =
                            std::iter::successors(Some(&**array), |own| match &own.kind {
                                ExprKind::Cast(inner, _) => Some(inner),
                                _ => None,
                            });
                        let is_subquery = uncast.any(|own| matches!(own.kind, ExprKind::Scalar(_)));
                        let left = self.operand(left, types.first())?;
                        let mut array = self.converted(array, to.as_ref())?.sql;
                        // Without a cast, a subquery here would stand for its rows.
                        if is_subquery && array.ends_with(')') {
                            array = format!("({array})::{}", self.type_name(&ty));
                        }
                        Ok(self.shaped(format!("{left} {words} ({array})"), Shape::Quantified))
                    }
                }
            }
            ExprKind::Cast(arg, ty) => self.cast(arg, ty),
            ExprKind::TypedLiteral(ty, text) => Ok(match self.notes.types.get(&ty.pos) {
                Some(to) => self.typed_literal(text, to),
                None => Text::atom(quoted(text)),
            }),
            ExprKind::Case { operand, whens, otherwise } => {
                self.case(ast, operand.as_deref(), whens, otherwise.as_deref())
            }
            ExprKind::Call(call) => self.call(ast, call).map(Text::atom),
            ExprKind::Row(fields) => self.row(fields, &SqlType::Record).map(Text::atom),
            ExprKind::Array(elements) => {
                let is_nested = elements.iter().any(|element| self.type_of(element).is_array());
                let to = if is_nested {
                    Some(self.type_of(ast))
                } else {
                    self.type_of(ast).element_type()
                };
                atom(format!("ARRAY[{}]", self.exprs(elements, to.as_ref())?))
            }
            ExprKind::ArrayQuery(query) => atom(format!("ARRAY({})", self.subquery(query)?)),
            ExprKind::Scalar(query) => {
                Ok(Text { sql: format!("({})", self.subquery(query)?), shape: Shape::Operator })
            }
            ExprKind::Exists(query) => Ok(Text {
                sql: format!("(EXISTS ({}))", self.subquery(query)?),
                shape: Shape::Operator,
            }),
            ExprKind::Collate(arg, name) => {
                let to = (self.type_of(arg) == SqlType::Unknown).then_some(SqlType::Text);
                let arg = self.operand(arg, to.as_ref())?;
                let oid = self.notes.collations.get(&name.pos());
                let found = oid.and_then(|oid| self.names.collation(self.catalog, *oid));
                let name = found.unwrap_or_else(|| quote_identifier(name.name()).into_owned());
                Ok(self.shaped(format!("{arg} COLLATE {name}"), Shape::Quantified))
            }
        }
    }

    fn subscript(&mut self, array: &Ast, subscripts: &[Subscript]) -> Result<Text> {
        let brackets =
            subscripts.iter().map(|own| self.bracketed(own)).collect::<Result<String>>()?;
        let base = self.single(array)?;
        Ok(Text::atom(match array.kind {
            ExprKind::Column(_) if self.notes.of(array).is_some_and(|own| own.column.is_some()) => {
                format!("{base}{brackets}")
            }
            ExprKind::Field(..) => format!("{base}{brackets}"),
            // Without the cast, releases before format 8 read both lists of subscripts as one.
            ExprKind::Subscript(..) if self.style == Style::Stored => {
                let ty = ColumnType::plain(self.type_of(array));
                format!("({}){brackets}", self.cast_of(Text::atom(base), &ty).sql)
            }
            _ => format!("({base}){brackets}"),
        }))
    }

    pub(super) fn bracketed(&mut self, subscript: &Subscript) -> Result<String> {
        let mut bound = |ast: Option<&Ast>| {
            ast.map_or(Ok(String::new()), |ast| self.expr(ast).map(|text| text.sql))
        };
        Ok(match subscript {
            Subscript::Index(index) => format!("[{}]", bound(Some(index))?),
            Subscript::Slice(lower, upper) => {
                format!("[{}:{}]", bound(lower.as_deref())?, bound(upper.as_deref())?)
            }
        })
    }

    /// What the operator takes; nothing if that is not settled by these types alone.
    pub(super) fn operand_types(&self, symbol: &str, types: &[SqlType]) -> Vec<SqlType> {
        let bound = self.resolver.bind_operator(symbol, types, None);
        bound.iter().flat_map(|bound| &bound.arg_types).map(|ty| ty.ty.clone()).collect()
    }

    fn binary(&mut self, symbol: &str, left: &Ast, right: &Ast) -> Result<Text> {
        let symbol = if symbol == "!=" { "<>" } else { symbol };
        let types = self.operand_types(symbol, &[self.type_of(left), self.type_of(right)]);
        self.infix(symbol, &self.operator_name(symbol, &types), left, right)
    }

    /// PostgreSQL finds an extension's operator only through the search path, which is empty while it loads a dump.
    fn operator_name(&self, symbol: &str, types: &[SqlType]) -> String {
        let extension = match types {
            _ if self.style == Style::Stored => None,
            _ if types.contains(&SqlType::Hstore) => Some("hstore"),
            _ if types.iter().any(|ty| ty.sql_name() == "ltree") => Some("ltree"),
            [SqlType::Cube, _] => Some("cube"),
            [SqlType::Vector(_), SqlType::Vector(_)] => Some("vector"),
            [SqlType::Bit, _] if matches!(symbol, "<~>" | "<%>") => Some("vector"),
            _ if symbol == "<@>" => Some("earthdistance"),
            _ if types.contains(&SqlType::QueryInt) => Some("intarray"),
            [SqlType::Array(_), ..] if matches!(symbol, "#" | "+" | "-" | "|" | "&") => {
                Some("intarray")
            }
            [SqlType::Citext, _] => Some("citext"),
            [SqlType::Text, SqlType::Text] if symbol.contains('%') || symbol.contains("<->") => {
                Some("pg_trgm")
            }
            _ => None,
        };
        let (catalog, names) = (self.catalog, self.names);
        let schema =
            extension.and_then(|name| Some(catalog.extension_named(names.database, name)?.schema));
        let schema = schema
            .filter(|own| !catalog.search_schemas(names.database, names.search_path).contains(own));
        match schema.and_then(|own| catalog.schema_name(own)) {
            Some(schema) => format!("OPERATOR({}.{symbol})", quote_identifier(schema)),
            None => symbol.to_owned(),
        }
    }

    /// `left words right`, with the operands that the operator `symbol` takes.
    fn infix(&mut self, symbol: &str, words: &str, left: &Ast, right: &Ast) -> Result<Text> {
        let shape = match words {
            "+" | "-" => Shape::Arithmetic(1),
            "*" | "/" | "%" => Shape::Arithmetic(2),
            _ => Shape::Operator,
        };
        let [left, right] = match (&left.kind, &right.kind) {
            (ExprKind::Row(a), ExprKind::Row(b))
                if a.len() == b.len() && !a.iter().chain(b).any(is_star) =>
            {
                let pairs = a.iter().zip(b).map(|(a, b)| {
                    let [left, right] = self.operands(symbol, a, b)?;
                    Ok((self.kept_whole(a, left.sql), self.kept_whole(b, right.sql)))
                });
                let (a, b): (Vec<_>, Vec<_>) = pairs.collect::<Result<_>>()?;
                [a, b].map(|fields| Text::atom(format!("ROW({})", fields.join(", "))))
            }
            _ => self.operands(symbol, left, right)?,
        };
        let (left, right) = (
            self.within(left, Parent::Other(shape, true)),
            self.within(right, Parent::Other(shape, false)),
        );
        Ok(self.shaped(format!("{left} {words} {right}"), shape))
    }

    pub(super) fn operands(&mut self, symbol: &str, left: &Ast, right: &Ast) -> Result<[Text; 2]> {
        let types = self.operand_types(symbol, &[self.type_of(left), self.type_of(right)]);
        Ok([self.converted(left, types.first())?, self.converted(right, types.get(1))?])
    }

    fn junction(&self, mut terms: Vec<Text>, is_and: bool) -> Text {
        if terms.len() == 1 {
            return terms.remove(0);
        }
        let (word, shape) = if is_and { (" AND ", Shape::And) } else { (" OR ", Shape::Or) };
        let terms: Vec<_> =
            terms.into_iter().map(|term| self.within(term, Parent::Other(shape, true))).collect();
        self.shaped(terms.join(word), shape)
    }

    fn not(&self, arg: Text) -> Text {
        self.shaped(
            format!("NOT {}", self.within(arg, Parent::Other(Shape::Not, true))),
            Shape::Not,
        )
    }

    fn between(
        &mut self,
        arg: &Ast,
        [low, high]: [&Ast; 2],
        negated: bool,
        symmetric: bool,
    ) -> Result<Text> {
        if self.style == Style::Stored {
            let mut bound = |ast: &Ast| {
                let types = self.operand_types(">=", &[self.type_of(arg), self.type_of(ast)]);
                self.operand(ast, types.get(1))
            };
            let (low, high) = (bound(low)?, bound(high)?);
            let (not, symmetric) =
                (if negated { "NOT " } else { "" }, if symmetric { "SYMMETRIC " } else { "" });
            let arg = self.operand(arg, None)?;
            return Ok(self.shaped(
                format!("{arg} {not}BETWEEN {symmetric}{low} AND {high}"),
                Shape::Operator,
            ));
        }
        let [least, most] = if negated { ["<", ">"] } else { [">=", "<="] };
        let mut ranges = Vec::new();
        for (low, high) in [(low, high), (high, low)].into_iter().take(1 + usize::from(symmetric)) {
            let terms = vec![self.binary(least, arg, low)?, self.binary(most, arg, high)?];
            ranges.push(self.junction(terms, !negated));
        }
        Ok(self.junction(ranges, negated))
    }

    fn in_list(&mut self, arg: &Ast, list: &[Ast], negated: bool) -> Result<Text> {
        let types: Vec<_> = std::iter::once(arg)
            .chain(list)
            .map(|ast| ColumnType::plain(self.type_of(ast)))
            .collect();
        let common = self.resolver.common_type_of("IN", &types).ok().map(|ty| ty.ty);
        if self.style == Style::Stored {
            let (arg, list) =
                (self.operand(arg, common.as_ref())?, self.exprs(list, common.as_ref())?);
            return Ok(self.shaped(
                format!("{arg} {}IN ({list})", if negated { "NOT " } else { "" }),
                Shape::Operator,
            ));
        }
        let (symbol, quantifier) = if negated { ("<>", "ALL") } else { ("=", "ANY") };
        let is_constant = |ast: &Ast| self.notes.of(ast).is_some_and(|note| !note.reads_columns);
        let fits_array = |ty: &SqlType| {
            list.len() > 1 && list.iter().all(is_constant) && !ty.is_array() && !ty.is_record()
        };
        let Some(common) = common.filter(fits_array) else {
            let terms: Result<Vec<_>> =
                list.iter().map(|item| self.binary(symbol, arg, item)).collect();
            return Ok(self.junction(terms?, negated));
        };
        let types = self.operand_types(symbol, &[self.type_of(arg), common.clone()]);
        let mut array = Text::atom(format!("ARRAY[{}]", self.exprs(list, Some(&common))?));
        if let Some(element) = types.get(1).filter(|element| **element != common) {
            array = self.cast_of(array, &ColumnType::plain(element.clone()).array());
        }
        let arg = self.operand(arg, types.first())?;
        Ok(self.shaped(format!("{arg} {symbol} {quantifier} ({})", array.sql), Shape::Quantified))
    }

    fn quantified_query(&mut self, left: &Ast, words: &str, query: &Query) -> Result<Text> {
        let (left, query) = (self.operand(left, None)?, self.subquery(query)?);
        Ok(Text { sql: format!("({left} {words} ({query}))"), shape: Shape::Operator })
    }

    fn like(
        &mut self,
        kind: LikeKind,
        arg: &Ast,
        pattern: &Ast,
        escape: Option<&Ast>,
        negated: bool,
    ) -> Result<Text> {
        let (symbol, function) = match kind {
            LikeKind::Like => ("~~", "like_escape"),
            LikeKind::ILike => ("~~*", "like_escape"),
            LikeKind::Similar => ("~", "similar_to_escape"),
        };
        let symbol = format!("{}{symbol}", if negated { "!" } else { "" });
        if kind != LikeKind::Similar && escape.is_none() {
            return self.binary(&symbol, arg, pattern);
        }
        let ty = if self.type_of(arg) == SqlType::Bytea { SqlType::Bytea } else { SqlType::Text };
        let args = self.list(std::iter::once(pattern).chain(escape), |p, ast| {
            Ok(p.converted(ast, Some(&ty))?.sql)
        })?;
        let types = self.operand_types(&symbol, &[self.type_of(arg), ty]);
        let arg = self.operand(arg, types.first())?;
        Ok(self.shaped(format!("{arg} {symbol} {function}({args})"), Shape::Operator))
    }

    fn case(
        &mut self,
        ast: &Ast,
        operand: Option<&Ast>,
        whens: &[(Ast, Ast)],
        otherwise: Option<&Ast>,
    ) -> Result<Text> {
        let ty = self.type_of(ast);
        let branches = self.indented(4, |p| {
            let mut sql = operand.map_or(Ok(String::new()), |operand| {
                p.expr(operand).map(|text| format!(" {}", text.sql))
            })?;
            for (when, then) in whens {
                let to = match operand {
                    Some(operand) => {
                        p.operand_types("=", &[p.type_of(operand), p.type_of(when)]).pop()
                    }
                    None => Some(SqlType::Bool),
                };
                let (when, then) =
                    (p.converted(when, to.as_ref())?.sql, p.converted(then, Some(&ty))?.sql);
                sql += &format!("{}WHEN {when} THEN {then}", p.line(0));
            }
            let otherwise = match otherwise {
                Some(otherwise) => p.converted(otherwise, Some(&ty))?.sql,
                None if p.style == Style::Stored => return Ok(sql),
                None => format!("NULL::{}", p.type_name(&ColumnType::plain(ty.clone()))),
            };
            Ok(format!("{sql}{}ELSE {otherwise}", p.line(0)))
        })?;
        Ok(Text::atom(format!("{0}CASE{branches}{0}END", self.line(0))))
    }
}
