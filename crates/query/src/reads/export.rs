//! Exports for backups, range by range.

use crate::reads::point_read::LeaderReads;
use crate::routing::sender::surprise;
use core_domain::history::{Export, ExportPage};
use core_domain::{KvError, KvResult, Span};
use transactions::{RangeError, RangeRequest, RangeResponse, kv_error};

impl LeaderReads {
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
                    self.resolver.clear_intents(foreign, attempt).await?;
                    attempt += 1;
                }
                Err(error) => return Err(kv_error(descriptor.range, error)),
            }
        }
    }
}
