//! The FunctionCall message, with which libpq and JDBC use large objects. It runs as a statement of its own.

use crate::connection::Connection;
use crate::failure::Failure;
use crate::proxied::reports::Asked;
use crate::rows;
use datum::Datum;
use frontend::{Bind, Formats};
use sql::{Outcome, Prepared, SqlError, Start};
use sql_error::sqlstate;
use std::sync::Arc;
use std::time::Instant;
use telemetry::trace;

impl Connection {
    pub(crate) async fn call_function(
        &mut self,
        oid: u32,
        arguments: &Bind<'_>,
    ) -> Result<(), Failure> {
        let began = Instant::now();
        let prepared = self.session.prepare_call(oid).await?;
        self.session.planned(&prepared, None, began);
        let values = self.arguments(&prepared, arguments).inspect_err(|_| self.session.fail())?;
        let measurement = self.session.start_statement(&prepared, Start::With(&values));
        let answering = self.answer_call(&prepared, values, arguments.result_formats);
        let answered = trace::within(measurement.span(), answering).await;
        self.finish_statement(&prepared, measurement, answered.as_ref().map(|()| 1));
        answered
    }

    fn arguments(&self, prepared: &Prepared, given: &Bind<'_>) -> Result<Vec<Datum>, SqlError> {
        let (count, wanted) = (given.parameter_count(), prepared.param_types.len());
        if count != wanted {
            let message = format!(
                "function call message contains {count} arguments but function requires {wanted}"
            );
            return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, message));
        }
        rows::parameters(given, &self.session.current_types(&prepared.param_types), &self.session)
    }

    async fn answer_call(
        &mut self,
        prepared: &Arc<Prepared>,
        values: Vec<Datum>,
        format: Formats<'_>,
    ) -> Result<(), Failure> {
        self.limits.statement_begins(&self.session);
        self.rehearse(|| Some(Asked::FunctionCall { formats: format.as_bytes().into() }));
        let loan = self.channel.lend();
        let Outcome::Rows { columns, mut rows } = self.session.execute(prepared, values).await?
        else {
            return Err(SqlError::internal("a function call has no result").into());
        };
        let mut result = Vec::new();
        while let Some(batch) = self.limits.bound(&mut self.session, rows.next(1)).await? {
            result = batch.into_iter().next().unwrap_or(result);
        }
        drop(loan);
        self.follow_encoding();
        self.send_notices();
        self.report_statement_end();
        let written = self.channel.out.function_result(&result, &columns, format, &self.session);
        self.note(written)
    }
}
