//! A blocking HTTP/1.1 client for tests, which can send any header.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

/// One request or response.
#[derive(Debug)]
pub struct Message {
    pub first_line: String,
    /// Names are in lower case.
    pub headers: Vec<(String, String)>,
    pub body: Vec<u8>,
}

impl Message {
    /// Reads a message that has a `content-length`, or no body.
    ///
    /// # Errors
    /// The stream ends early.
    pub fn read(stream: &mut impl BufRead) -> io::Result<Self> {
        let mut lines = stream.by_ref().lines();
        let first_line = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let mut message = Self { first_line, headers: Vec::new(), body: Vec::new() };
        for line in lines {
            let line = line?;
            let Some((name, value)) = line.split_once(':') else { break };
            message.headers.push((name.to_lowercase(), value.trim().to_owned()));
        }
        let length = message.header("content-length").and_then(|length| length.parse().ok());
        stream.take(length.unwrap_or(0)).read_to_end(&mut message.body)?;
        Ok(message)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.iter().find(|(own, _)| own == name).map(|(_, value)| value.as_str())
    }

    /// Of a response.
    pub fn status(&self) -> u16 {
        self.first_line.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or(0)
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// # Panics
    /// The body is not JSON.
    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|_| panic!("no JSON: {}", self.text()))
    }
}

/// Status and body of a GET on loopback; `None` if the server does not answer. HTTP/1.0 keeps the body in one piece.
pub fn get(port: u16, path: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(5))).ok()?;
    write!(stream, "GET {path} HTTP/1.0\r\nhost: localhost\r\n\r\n").ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let status = answer.split(' ').nth(1)?.parse().ok()?;
    let body = answer.split_once("\r\n\r\n").map_or("", |(_, body)| body);
    Some((status, body.to_owned()))
}

/// Sends `request`, such as `GET /ready`, to a port on loopback. A body is sent as JSON.
///
/// # Errors
/// The server does not answer within `timeout`.
pub fn send(
    port: u16,
    request: &str,
    headers: &[(&str, &str)],
    body: &str,
    timeout: Duration,
) -> io::Result<Message> {
    let stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(timeout))?;
    let (host, length) = (format!("127.0.0.1:{port}"), body.len().to_string());
    let mut defaults =
        vec![("host", &*host), ("content-type", "application/json"), ("content-length", &*length)];
    defaults.retain(|(name, _)| headers.iter().all(|(given, _)| given != name));
    send_on(stream, request, &[headers, &defaults].concat(), body)
}

/// The same on a connection of the caller's, with only the given headers.
///
/// # Errors
/// The connection fails.
pub fn send_on(
    mut stream: TcpStream,
    request: &str,
    headers: &[(&str, &str)],
    body: &str,
) -> io::Result<Message> {
    let headers: Vec<String> =
        headers.iter().map(|(name, value)| format!("{name}: {value}\r\n")).collect();
    stream.write_all(format!("{request} HTTP/1.1\r\n{}\r\n{body}", headers.concat()).as_bytes())?;
    Message::read(&mut BufReader::new(stream))
}
