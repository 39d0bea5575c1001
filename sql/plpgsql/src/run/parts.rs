//! Assignment to a part of a variable: `r.total`, `a[i]`, `a[1:2]`, `j['key']`, and chains such as `r.items[i].price`.
//!
//! The interpreter walks down to the part, then rebuilds each enclosing value with the functions that UPDATE uses for
//! the same syntax. The variable changes only if all of that succeeds. An element of an array variable is set or appended in
//! place, so that filling an array in a loop takes linear time.

use super::{Frame, Typed};
use crate::ast::{Sql, Step, Subscript, VariableId};
use datum::{ArrayValue, ColumnType, Datum, SqlType};
use expr::{Expr, ParamTypes, Resolver};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// A [`Step`] with its subscripts evaluated.
enum Part {
    Field(usize),
    Element(Vec<i32>),
    /// Lower and upper bounds in turn.
    Slice(Vec<Option<i32>>),
    Json {
        keys: Vec<Datum>,
        starts_with_index: bool,
    },
}

impl Frame<'_> {
    /// Runs `a := a || x` without a copy of the array. False if `value` is something else, or the general function must check it.
    pub(super) fn append_in_place(&mut self, id: VariableId, value: &Sql) -> SqlResult<bool> {
        let (Datum::Array(array), ty) = (&self.values[id], &self.program.variables[id].ty) else {
            return Ok(false);
        };
        let is_plain = ty.domain.is_none() && ty.typmod < 0 && array.element.defined().is_none();
        let next = array.dims.first().and_then(|dim| dim.lower.checked_add(dim.length));
        let offset = next.and_then(|next| offset_in_place(array, &[next])).filter(|_| is_plain);
        let Some((offset, plan)) =
            offset.and_then(|offset| Some((offset, self.cached_plan(value)?)))
        else {
            return Ok(false);
        };
        match self.host.try_evaluate_appended(&plan, &self.values, id) {
            Some(element) => self.values.set_item(id, offset, element?).map(|()| true),
            None => Ok(false),
        }
    }

    pub(super) async fn assign_part(
        &mut self,
        id: VariableId,
        path: &[Step],
        new: Typed,
    ) -> SqlResult<()> {
        let variable = &self.program.variables[id];
        let mut whole = (self.values[id].clone(), self.current_type(id).ty);
        // A row keeps the fields that it was assigned with. Anything else gets the current ones.
        let is_redefined = !matches!(whole.0, Datum::Record(_)) && self.redefine(&mut whole)?;
        let mut enclosing = Vec::with_capacity(path.len());
        for step in path {
            let (part, mut inner) = match step {
                Step::Field(field) => field_of(&mut whole, &variable.name, field)?,
                Step::Subscripts(subscripts) => self.subscripted(&whole, subscripts).await?,
            };
            self.redefine(&mut inner)?;
            enclosing.push((std::mem::replace(&mut whole, inner), part));
        }
        let mut value = self.convert(new.0, &new.1, &whole.1).await?;
        if let [((Datum::Array(array), ty), Part::Element(subscripts))] = enclosing.as_slice()
            && !is_redefined
            && ty.own_domain().is_none()
            && let Some(offset) = offset_in_place(array, subscripts)
        {
            // Leaves the variable as the array's only owner.
            drop(enclosing);
            return self.values.set_item(id, offset, value);
        }
        let mut ty = whole.1;
        for ((old, old_type), part) in enclosing.into_iter().rev() {
            let base = ColumnType::new(old_type.ty.clone(), old_type.typmod);
            let changed = self.replace((old, base.clone()), part, (value, ty))?;
            (value, ty) = (self.convert(changed, &base, &old_type).await?, old_type);
        }
        // The other fields of a record keep their collations.
        let collations = self.field_collations.get(&id).cloned();
        self.assign(id, value, &ty).await?;
        self.field_collations.extend(collations.map(|own| (id, own)));
        Ok(())
    }

    async fn subscripted(
        &mut self,
        whole: &Typed,
        subscripts: &[Subscript],
    ) -> SqlResult<(Part, Typed)> {
        let (value, ty) = whole;
        if ty.ty == SqlType::Jsonb {
            return Ok((self.json_path(subscripts).await?, (Datum::Null, SqlType::Jsonb.into())));
        }
        if ty.ty == SqlType::Hstore {
            return Err(SqlError::unsupported("assignment to a subscript of type hstore"));
        }
        let element = ty.element().ok_or_else(|| {
            let message =
                format!("cannot subscript type {ty} because it does not support subscripting");
            SqlError::new(sqlstate::DATATYPE_MISMATCH, message)
        })?;
        let is_slice = subscripts.iter().any(|subscript| matches!(subscript, Subscript::Slice(_)));
        let mut bounds = Vec::new();
        for subscript in subscripts {
            match subscript {
                Subscript::Index(index) => {
                    bounds.extend(is_slice.then_some(Some(1)));
                    bounds.push(self.subscript(Some(index)).await?);
                }
                Subscript::Slice([lower, upper]) => {
                    bounds.push(self.subscript(lower.as_ref()).await?);
                    bounds.push(self.subscript(upper.as_ref()).await?);
                }
            }
        }
        if is_slice {
            return Ok((Part::Slice(bounds), (Datum::Null, element.array())));
        }
        let indexes: Vec<_> = bounds.into_iter().flatten().collect();
        let old = value.as_array().and_then(|array| array.get(&indexes)).cloned();
        Ok((Part::Element(indexes), (old.unwrap_or_default(), element)))
    }

    async fn subscript(&mut self, sql: Option<&Sql>) -> SqlResult<Option<i32>> {
        let Some(sql) = sql else { return Ok(None) };
        match self.evaluate_as(sql, SqlType::Int4).await? {
            Datum::Int4(subscript) => Ok(Some(subscript)),
            _ => Err(SqlError::new(
                sqlstate::NULL_VALUE_NOT_ALLOWED,
                "array subscript in assignment must not be null",
            )),
        }
    }

    async fn json_path(&mut self, subscripts: &[Subscript]) -> SqlResult<Part> {
        let (mut keys, mut starts_with_index) = (Vec::new(), false);
        for subscript in subscripts {
            let Subscript::Index(key) = subscript else {
                return Err(SqlError::new(
                    sqlstate::DATATYPE_MISMATCH,
                    "jsonb subscript does not support slices",
                ));
            };
            let (key, ty) = self.evaluate(key).await?;
            starts_with_index |= keys.is_empty() && ty.ty.is_integer();
            keys.push(self.convert(key, &ty, &SqlType::Text.into()).await?);
        }
        Ok(Part::Json { keys, starts_with_index })
    }

    /// `whole` with `part` replaced by `new`.
    fn replace(&self, mut whole: Typed, part: Part, new: Typed) -> SqlResult<Datum> {
        let integers = |items: Vec<i32>| {
            Datum::array(SqlType::Int4, items.into_iter().map(Datum::Int4).collect())
        };
        let (function, place) = match part {
            Part::Field(at) => {
                if let Datum::Record(row) = &mut whole.0 {
                    Arc::make_mut(row).fields[at] = new.0;
                }
                return Ok(whole.0);
            }
            Part::Element(indexes) => ("array_assign_element", vec![integers(indexes)]),
            Part::Slice(bounds) => {
                let written = bounds.iter().map(|bound| Datum::Bool(bound.is_some())).collect();
                let bounds = integers(bounds.into_iter().map(Option::unwrap_or_default).collect());
                ("array_assign_slice", vec![bounds, Datum::array(SqlType::Bool, written)])
            }
            Part::Json { keys, starts_with_index } => (
                "jsonb_assign",
                vec![Datum::array(SqlType::Text, keys), Datum::Bool(starts_with_index)],
            ),
        };
        let mut args = vec![Expr::Const(whole.0, whole.1)];
        args.extend(
            place.iter().map(|value| Expr::Const(value.clone(), value.natural_type().into())),
        );
        args.push(Expr::Const(new.0, new.1.ty.into()));
        let (ctx, params) = (self.host.eval(), ParamTypes::default());
        Resolver::new(&ctx, &params).resolve_scalar(function, args, None)?.eval(&[], &ctx)
    }
}

/// Finds a field. A NULL of a composite type first becomes a row of NULLs.
fn field_of(whole: &mut Typed, variable: &str, field: &str) -> SqlResult<(Part, Typed)> {
    let (value, ty) = whole;
    if let (Datum::Null, Some(defined)) = (&value, ty.ty.defined()) {
        *value = defined.record(Vec::new());
    }
    let Datum::Record(row) = value else {
        return Err(match ty.ty {
            SqlType::Record => SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("record \"{variable}\" is not assigned yet"),
            ),
            _ => SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!(
                    "cannot assign to field \"{field}\" because type {ty} is not a composite type"
                ),
            ),
        });
    };
    let at = (0..row.fields.len()).find(|at| match &row.names {
        Some(names) => *names[*at] == *field,
        None => format!("f{}", at + 1) == field,
    });
    let at = at.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_COLUMN,
            format!("record \"{variable}\" has no field \"{field}\""),
        )
    })?;
    let declared = row.of.as_ref().and_then(|of| of.composite()?.fields.get(at).cloned());
    let ty = declared.unwrap_or_else(|| row.types[at].clone().into());
    Ok((Part::Field(at), (row.fields[at].clone(), ty)))
}

/// Where an element is among the items, if it exists or directly follows the last. Each time that the length doubles,
/// the answer is `None`, so that the general function checks the array's size.
fn offset_in_place(array: &ArrayValue, subscripts: &[i32]) -> Option<usize> {
    let may_grow = array.dims.len() == 1 && !array.len().is_power_of_two();
    let offset = array.dims.iter().zip(subscripts).try_fold(0, |offset, (dim, subscript)| {
        let at = usize::try_from(subscript.checked_sub(dim.lower)?).ok()?;
        let length = dim.length as usize;
        (at < length + usize::from(may_grow) && *subscript < i32::MAX).then(|| offset * length + at)
    });
    offset.filter(|_| subscripts.len() == array.dims.len())
}
