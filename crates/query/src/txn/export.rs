//! Exports for backups, range by range, and the oracle's part in a backup or restore.

use crate::routing::sender::kv_error;
use crate::txn::coordinator::Shared;
use crate::txn::transaction::surprise;
use core_domain::history::{Export, ExportPage};
use core_domain::{KvError, KvResult, Span, Timestamp};
use replication::SYSTEM_RANGE;
use transactions::{RangeError, RangeRequest, RangeResponse};

impl Shared {
    pub(crate) async fn export(&self, export: Export) -> KvResult<ExportPage> {
        let mut attempt = 0;
        loop {
            let descriptor = self.sender.locate(&export.span.start).await?;
            let here = descriptor.span.intersect(&export.span);
            let here = here.ok_or_else(|| {
                KvError::Internal(format!("{} does not have its keys", descriptor.range))
            })?;
            let request = RangeRequest::Export(Box::new(Export { span: here.clone(), ..export }));
            match self.sender.send(&descriptor, request).await {
                Ok((RangeResponse::Exported(ExportPage { versions, rest }), _)) => {
                    let end = export.span.end;
                    let rest = match rest {
                        Some(rest) => {
                            Some(Export { span: Span::new(rest.span.start, end), ..rest })
                        }
                        None if here.end == end => None,
                        None => {
                            Some(Export::new(Span::new(here.end, end), export.after, export.upto))
                        }
                    };
                    return Ok(ExportPage { versions, rest });
                }
                Ok((other, _)) => return Err(surprise("an export", &other)),
                Err(RangeError::WrongRange { .. }) => {}
                Err(RangeError::Intents(foreign)) => {
                    self.clear_intents(foreign, attempt).await?;
                    attempt += 1;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }

    pub(crate) async fn advance_oracle(&self, above: Timestamp) -> KvResult<()> {
        self.sender.to_range(SYSTEM_RANGE, RangeRequest::AdvanceOracle { above }).await.map(drop)
    }
}
