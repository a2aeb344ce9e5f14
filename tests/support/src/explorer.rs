//! A running Explorer, and requests to it.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::process::Command;

use crate::process::Process;
use crate::{binary, installed};

/// A running `explore` command.
pub struct Explorer {
    _process: Process,
    /// The address that it listens on, such as `127.0.0.1:40123`.
    pub host: String,
}

impl Explorer {
    /// Starts `check` or `conform` on a free port, and waits until it listens.
    pub fn start(program: &str) -> Self {
        Self::of(installed(binary(program)).arg("explore"))
    }

    /// Like [`Self::start`], for an `explore` command with options.
    pub fn of(command: &mut Command) -> Self {
        let mut process = Process::spawn(command.args(["--address", "127.0.0.1:0"]));
        let line = process.lines().next().expect("the Explorer prints its URL");
        let (_, url) = line.split_once("http://").expect("a URL");
        let (host, _) = url.split_once('/').expect("a path");
        Self { _process: process, host: host.to_owned() }
    }

    /// Requests a page, and returns the status and body.
    pub fn get(&self, page: &str) -> (u16, String) {
        self.get_with(page, &self.host, "")
    }

    /// Requests a page, and returns its body.
    pub fn body(&self, page: &str) -> String {
        let (_, body) = self.get(page);
        body
    }

    /// Like [`Self::get`], with this host and further headers.
    pub fn get_with(&self, page: &str, host: &str, headers: &str) -> (u16, String) {
        self.send(&format!("GET {page} HTTP/1.1\r\nHost: {host}\r\n{headers}"), b"")
    }

    /// Uploads a trace. The body of the response is its URL, or an error message.
    pub fn open(&self, text: &[u8]) -> (u16, String) {
        let (host, length) = (&self.host, text.len());
        let head = format!("POST /open HTTP/1.1\r\nHost: {host}\r\nContent-Length: {length}\r\n");
        self.send(&head, text)
    }

    /// Sends a request, and returns the status and body.
    pub fn send(&self, head: &str, body: &[u8]) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.host).expect("it listens");
        write!(stream, "{head}Connection: close\r\n\r\n").expect("sent");
        // The server may already have rejected the body as too large.
        let _ = stream.write_all(body);
        let mut response = String::new();
        // If the server rejects the body, it responds and closes the socket without reading the
        // rest. That resets the connection.
        if let Err(error) = stream.read_to_string(&mut response) {
            assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
        }
        let (head, body) = response.split_once("\r\n\r\n").expect("a head and a body");
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        assert!(
            head.contains("content-security-policy: default-src 'none'") || status != Some(200)
        );
        (status.expect("a status"), body.to_owned())
    }
}
