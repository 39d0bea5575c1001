//! Hides the keys that `object_store` cannot list.
//!
//! S3 allows keys such as `prod//x`, `prod/../x` or one with a tab in it. `object_store` has no path for those, and fails the
//! whole listing that has one. No file of a backup has such a name, so they are removed from the server's answer before the
//! library parses it.

use async_trait::async_trait;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::path::Path;

#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        tls::install_provider();
        let options = options.clone().with_no_system_certificates(!tls::has_system_roots());
        Ok(HttpClient::new(Filtered(ReqwestConnector::default().connect(&options)?)))
    }
}

#[derive(Debug)]
struct Filtered(HttpClient);

#[async_trait]
impl HttpService for Filtered {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let query = request.uri().query().unwrap_or_default();
        let is_listing = query.split('&').any(|parameter| parameter == "list-type=2");
        let response = self.0.execute(request).await?;
        if !is_listing || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let listing = body.bytes().await?;
        let listing = without_strays(&String::from_utf8_lossy(&listing), "Contents", "Key");
        let listing = without_strays(&listing, "CommonPrefixes", "Prefix");
        Ok(HttpResponse::from_parts(head, listing.into()))
    }
}

/// Removes each `element` whose `field` is no path. Elements of one name do not nest, and text has no `<`.
fn without_strays(xml: &str, element: &str, field: &str) -> String {
    let end = format!("</{element}>");
    let mut kept = String::with_capacity(xml.len());
    for piece in xml.split_inclusive(&end) {
        match piece.split_once(&format!("<{element}>")) {
            Some((before, content)) if text_of(content, field).is_some_and(is_stray) => {
                kept += before
            }
            _ => kept += piece,
        }
    }
    kept
}

fn text_of<'a>(xml: &'a str, field: &str) -> Option<&'a str> {
    Some(xml.split_once(&format!("<{field}>"))?.1.split_once('<')?.0)
}

/// `escaped` is XML text. Named entities stand for characters that paths may have; numeric ones may not.
fn is_stray(escaped: &str) -> bool {
    let has_control = escaped.split("&#").skip(1).any(|reference| {
        let number = reference.split(';').next().unwrap_or_default();
        let code =
            number.strip_prefix('x').map_or(number.parse(), |hex| u32::from_str_radix(hex, 16));
        code.ok().and_then(char::from_u32).is_none_or(|c| c.is_ascii_control())
    });
    // The library's XML parser trims the text.
    has_control || Path::parse(escaped).is_err() || Path::parse(escaped.trim()).is_err()
}
