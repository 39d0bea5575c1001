//! Statements about functions, procedures, aggregates, operators and casts, as written.

use super::{Ident, ObjectName, Pos, RoleSpec, Stmt, StoredText, TypeName};
use crate::options::RoutineOption;
use crate::schema::{CastContext, ParameterMode};

#[derive(Clone, Debug)]
pub enum RoutineStmt {
    Create(Box<CreateRoutineStmt>),
    CreateAggregate(CreateAggregateStmt),
    CreateOperator(CreateOperatorStmt),
    CreateCast(Box<CreateCastStmt>),
    Alter { routine: RoutineRef, action: AlterRoutineAction },
    Drop { class: RoutineClass, routines: Vec<RoutineRef>, if_exists: bool, cascade: bool },
}

/// The keyword by which a statement names a routine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoutineClass {
    Function,
    Procedure,
    Aggregate,
    Routine,
    /// Its name ends with the symbol.
    Operator,
    /// It has no name, and its parameters are the source and the target type.
    Cast,
}

/// An existing routine: `FUNCTION name [(parameters)]`.
#[derive(Clone, Debug)]
pub struct RoutineRef {
    pub class: RoutineClass,
    pub name: ObjectName,
    pub parameters: Option<Vec<ParameterClause>>,
}

#[derive(Clone, Debug)]
pub struct ParameterClause {
    pub name: Option<Ident>,
    pub mode: Option<ParameterMode>,
    pub ty: TypeRef,
    pub default: Option<StoredText>,
}

#[derive(Clone, Debug)]
pub enum TypeRef {
    Named(TypeName),
    /// `table.column%TYPE`
    OfColumn(ObjectName),
}

#[derive(Clone, Debug)]
pub struct CreateRoutineStmt {
    pub name: ObjectName,
    pub or_replace: bool,
    pub is_procedure: bool,
    /// Ends with the columns of RETURNS TABLE.
    pub parameters: Vec<ParameterClause>,
    pub returns: Option<TypeRef>,
    pub returns_set: bool,
    pub language: Option<String>,
    /// The strings after AS.
    pub source: Vec<String>,
    pub standard_body: Option<BodyClause>,
    pub options: Vec<RoutineOption>,
}

/// `RETURN expression` or `BEGIN ATOMIC ... END`.
#[derive(Clone, Debug)]
pub struct BodyClause {
    pub statements: Vec<Stmt>,
    pub sql: String,
    /// Where `sql` begins.
    pub pos: Pos,
}

#[derive(Clone, Debug)]
pub struct CreateAggregateStmt {
    pub name: ObjectName,
    pub or_replace: bool,
    /// `None` in the old syntax, which has the attribute BASETYPE instead.
    pub parameters: Option<Vec<ParameterClause>>,
    pub attributes: Vec<(Ident, AttributeValue)>,
}

#[derive(Clone, Debug)]
pub struct CreateOperatorStmt {
    pub name: ObjectName,
    pub attributes: Vec<(Ident, AttributeValue)>,
}

#[derive(Clone, Debug)]
pub struct CreateCastStmt {
    pub source: TypeName,
    pub target: TypeName,
    /// `None`: WITH INOUT.
    pub function: Option<RoutineRef>,
    pub context: CastContext,
}

#[derive(Clone, Debug)]
pub enum AttributeValue {
    None,
    /// A type, a function or a word.
    Name(TypeName),
    /// A string, a number or an operator.
    Text(String),
}

#[derive(Clone, Debug)]
pub enum AlterRoutineAction {
    Rename(Ident),
    SetSchema(Ident),
    Owner(RoleSpec),
    Options(Vec<RoutineOption>),
}
