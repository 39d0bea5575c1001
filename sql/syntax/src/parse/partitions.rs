//! PARTITION BY, PARTITION OF, ATTACH PARTITION and DETACH PARTITION.

use super::cursor::Parser;
use crate::ast::{AlterTableAction, Expr, ExprKind, Ident, IndexElement, TableElement};
use crate::error::Result;
use crate::lexer::Tok;
use crate::schema::{PartitionBound, PartitionStrategy, RangeValue};
use sql_error::{SqlError, sqlstate};

impl Parser<'_> {
    /// PARTITION BY, if it comes next.
    pub(super) fn partition_by(
        &mut self,
    ) -> Result<Option<(PartitionStrategy, Vec<IndexElement>)>> {
        use PartitionStrategy as S;
        if !self.accept_words(&["partition", "by"]) {
            return Ok(None);
        }
        let name = self.name()?.name;
        let strategy = [S::Range, S::List, S::Hash]
            .into_iter()
            .find(|own| name.eq_ignore_ascii_case(own.name()));
        let strategy = strategy.ok_or_else(|| {
            SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("unrecognized partitioning strategy \"{name}\""),
            )
        })?;
        Ok(Some((strategy, self.parenthesised(|p| p.list(Self::unordered_element))?)))
    }

    /// The list that may follow `PARTITION OF parent`.
    pub(super) fn partition_elements(&mut self) -> Result<Vec<TableElement>> {
        match self.peek() {
            Tok::LParen => self.parenthesised(|p| p.list(Self::partition_element)),
            _ => Ok(Vec::new()),
        }
    }

    pub(super) fn partition_bound(&mut self) -> Result<PartitionBound<Expr>> {
        if self.accept_word("default") {
            return Ok(PartitionBound::Default);
        }
        self.expect_words(&["for", "values"])?;
        if self.accept_word("in") {
            return self.parenthesised(Self::exprs).map(PartitionBound::List);
        }
        if self.accept_word("with") {
            return self.hash_bound();
        }
        Ok(PartitionBound::Range { from: self.range_end("from")?, to: self.range_end("to")? })
    }

    /// ATTACH PARTITION or DETACH PARTITION, if one comes next.
    pub(super) fn partition_action(&mut self) -> Result<Option<AlterTableAction>> {
        if self.accept_words(&["attach", "partition"]) {
            return Ok(Some(AlterTableAction::AttachPartition(
                self.object_name()?,
                self.partition_bound()?,
            )));
        }
        if !self.accept_words(&["detach", "partition"]) {
            return Ok(None);
        }
        let (partition, concurrently) = (self.object_name()?, self.accept_word("concurrently"));
        self.refuse(&["finalize"], "DETACH PARTITION ... FINALIZE")?;
        Ok(Some(AlterTableAction::DetachPartition { partition, concurrently }))
    }

    fn partition_element(&mut self) -> Result<TableElement> {
        if let Some(constraint) = self.table_constraint()? {
            return Ok(TableElement::Constraint(constraint));
        }
        let (name, mut constraints) = (self.name()?, Vec::new());
        self.accept_words(&["with", "options"]);
        loop {
            if self.accept_word("collate") {
                self.object_name()?;
                self.ignore("COLLATE", "a partition has the collations of its parent");
            }
            match self.column_constraint(&name)? {
                Some(constraint) => constraints.push(constraint),
                None => return Ok(TableElement::ColumnOptions(name, constraints)),
            }
        }
    }

    fn range_end(&mut self, word: &str) -> Result<Vec<RangeValue<Expr>>> {
        self.expect_word(word)?;
        let value = |expr: Expr| match &expr.kind {
            ExprKind::Column(parts) if parts.len() == 1 && parts[0].name == "minvalue" => {
                RangeValue::Min
            }
            ExprKind::Column(parts) if parts.len() == 1 && parts[0].name == "maxvalue" => {
                RangeValue::Max
            }
            _ => RangeValue::Value(expr),
        };
        Ok(self.parenthesised(Self::exprs)?.into_iter().map(value).collect())
    }

    fn hash_bound(&mut self) -> Result<PartitionBound<Expr>> {
        let (mut modulus, mut remainder) = (None, None);
        let items = self.parenthesised(|p| p.list(|p| Ok((p.name()?, p.unsigned_integer()?))))?;
        for (Ident { name, pos }, value) in items {
            let slot = match name.as_str() {
                "modulus" => &mut modulus,
                "remainder" => &mut remainder,
                _ => {
                    let message =
                        format!("unrecognized hash partition bound specification \"{name}\"");
                    return Err(self.error_at(sqlstate::SYNTAX_ERROR, message, pos));
                }
            };
            if slot.replace(value).is_some() {
                let message = format!("{name} for hash partition provided more than once");
                return Err(self.error_at(sqlstate::DUPLICATE_OBJECT, message, pos));
            }
        }
        let missing =
            |name| SqlError::syntax(format!("{name} for hash partition must be specified"));
        Ok(PartitionBound::Hash {
            modulus: modulus.ok_or_else(|| missing("modulus"))?,
            remainder: remainder.ok_or_else(|| missing("remainder"))?,
        })
    }

    fn unsigned_integer(&mut self) -> Result<u32> {
        let Tok::Int(digits) = self.peek() else { return Err(self.unexpected()) };
        let value: i32 = digits.parse().map_err(|_| self.unexpected())?;
        self.advance();
        Ok(value.unsigned_abs())
    }
}
