//! The Explorer as a browser meets it: what it sends, how much, and to whom.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use klog_trace::Trace;
use tempfile::TempDir;

use crate::support::{binary, run};

/// A running `explore`, which ends with this.
struct Explorer {
    process: Child,
    /// Where it serves, such as `127.0.0.1:40123`.
    host: String,
    /// The page it says to open.
    first: String,
}

impl Explorer {
    fn start(name: &str) -> Self {
        let mut process = Command::new(binary(name))
            .args(["explore", "--address", "127.0.0.1:0"])
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let mut line = String::new();
        let out = process.stdout.take().expect("it is piped");
        BufReader::new(out).read_line(&mut line).expect("it says where it serves");
        let address = line.split_whitespace().find_map(|word| word.strip_prefix("http://"));
        let (host, page) = address.expect("an address").split_once('/').expect("and a page");
        Self { process, host: host.to_owned(), first: format!("/{page}") }
    }

    /// Status and body of a page.
    fn get(&self, page: &str) -> (u16, String) {
        self.ask(page, &self.host, "")
    }

    fn ask(&self, page: &str, host: &str, headers: &str) -> (u16, String) {
        self.send(&format!("GET {page} HTTP/1.1\r\nHost: {host}\r\n{headers}"), b"")
    }

    /// Opens a trace: its address, or what is wrong with it.
    fn open(&self, text: &[u8]) -> (u16, String) {
        let (host, long) = (&self.host, text.len());
        let head = format!("POST /open HTTP/1.1\r\nHost: {host}\r\nContent-Length: {long}\r\n");
        self.send(&head, text)
    }

    fn send(&self, head: &str, body: &[u8]) -> (u16, String) {
        let mut stream = TcpStream::connect(&self.host).expect("it listens");
        write!(stream, "{head}Connection: close\r\n\r\n").expect("sent");
        // It may have answered already that this is too much.
        let _ = stream.write_all(body);
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer in UTF-8");
        let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
        let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
        assert!(
            head.contains("content-security-policy: default-src 'none'") || status != Some(200)
        );
        (status.expect("a status"), body.to_owned())
    }
}

impl Drop for Explorer {
    fn drop(&mut self) {
        self.process.kill().expect("it ran until now");
        self.process.wait().expect("it ends");
    }
}

/// The first text between these two.
fn between<'a>(text: &'a str, before: &str, after: &str) -> &'a str {
    let (_, rest) = text.split_once(before).unwrap_or_else(|| panic!("no {before} in {text}"));
    rest.split_once(after).expect("an end").0
}

/// The address of the state that a page shows.
fn address(page: &str) -> String {
    between(page, "data-address=\"", "\"").replace("&amp;", "&")
}

/// The address after a step of this sentence.
fn take(explorer: &Explorer, at: &str, sentence: &str) -> String {
    let view = explorer.get(&at.replace("/?", "/view?")).1;
    let step = view
        .split("name=\"take\" value=\"")
        .skip(1)
        .find(|step| step.contains(&format!(">{sentence}")));
    let step = step.unwrap_or_else(|| panic!("`{sentence}` cannot happen in {view}"));
    let code = step.split('"').next().expect("a code");
    let (status, after) = explorer.get(&format!("{}&take={code}", at.replace("/?", "/view?")));
    assert_eq!(status, 200, "{at} and {code}: {after}");
    address(&after)
}

#[test]
fn a_step_is_small_however_long_the_way() {
    let explorer = Explorer::start("check");
    let mut at = explorer.first.clone();
    for _ in 0..120 {
        at = take(&explorer, &at, "b2's fetch reaches b1");
    }
    let (status, view) = explorer.get(&at.replace("/?", "/view?"));
    assert_eq!(status, 200);
    assert!(view.contains("step 120 of 120"), "{view}");
    assert!(view.len() <= 20_000, "a step has {} bytes", view.len());
    // A server that has never been there: all in one request.
    let cold = Explorer::start("check").get(&at);
    assert!(cold.1.contains("step 120 of 120"));
    assert!(cold.1.len() <= 150_000, "a link has {} bytes", cold.1.len());
    let assets = ["/page.css", "/page.js"].map(|name| explorer.get(name).1);
    assert!(assets.iter().map(String::len).sum::<usize>() <= 150_000);
    for text in assets.iter().chain([&cold.1]) {
        let elsewhere =
            text.matches("://").count() - text.matches("http://www.w3.org/2000/svg").count();
        assert_eq!(elsewhere, 0, "it fetches from elsewhere: {text}");
    }
}

#[test]
fn only_its_own_pages_may_ask() {
    let explorer = Explorer::start("check");
    assert_eq!(explorer.get("/").0, 200);
    let (status, why) = explorer.ask("/", "evil.example", "");
    assert_eq!((status, why.lines().count()), (403, 1), "{why}");
    let own = explorer.host.clone();
    assert_eq!(explorer.ask("/", &own, "Origin: http://evil.example\r\n").0, 403);
    assert_eq!(explorer.ask("/", &own, &format!("Origin: http://{own}\r\n")).0, 200);
}

#[test]
fn a_link_says_where_it_cannot_be_followed_any_more() {
    let explorer = Explorer::start("check");
    let at = take(&explorer, &explorer.first.clone(), "b1's process dies");
    let whole = explorer.get(&at).1;
    assert!(!whole.contains("other bounds"), "{whole}");
    let way = between(&at, "way=", "&");
    let broken =
        at.replace(&format!("way={way}"), &format!("way=AAAA{way}")).replace("at=1", "at=2");
    let page = explorer.get(&broken).1;
    assert!(page.contains("Step 1 of this way cannot happen under klog"), "{page}");
    let end = at.split("end=").nth(1).expect("an end");
    let other = explorer.get(&at.replace(end, "AAAA")).1;
    assert!(other.contains("This link was made with other bounds"), "{other}");
    for (wrong, remedy) in [("way=AAA", "copy it again"), ("of=none", "check list scenarios")] {
        let (status, what) = explorer.get(&format!("/?{wrong}"));
        assert_eq!((status, what.lines().count()), (404, 1), "{what}");
        assert!(what.contains(remedy), "{what}");
    }
}

#[test]
fn a_way_leaves_as_a_trace_that_replays() {
    let explorer = Explorer::start("check");
    let failing = explorer.get("/view?of=kip101-scenario-1&go=failing").1;
    assert!(failing.contains("✗ candidates-complete"), "{failing}");
    let text = explorer.get(&address(&failing).replace("/?", "/trace?")).1;
    let trace = Trace::parse(&text).expect("a trace");
    assert_eq!(trace.header.verdict, "violated");
    let folder = TempDir::new().expect("a folder");
    let path = folder.path().join("way.jsonl");
    fs::write(&path, text).expect("written");
    let replayed = run("conform", &["replay", path.to_str().expect("a name")]);
    assert_eq!(replayed.code, Some(0), "{}", replayed.err);
}

#[test]
fn the_real_code_can_be_looked_at_beside_the_model() {
    let explorer = Explorer::start("conform");
    let page = explorer.get("/view?of=one-crash&rules=klog&with=replica.rs").1;
    assert!(page.contains("Both show the same in every state up to here."), "{page}");
    let parts = "/view?of=kip101-scenario-1&with=replica.rs&go=failing";
    let page = explorer.get(parts).1;
    assert!(page.contains("They part in step 13"), "{page}");
}

#[test]
fn a_state_is_found_by_what_is_true_of_it() {
    let explorer = Explorer::start("check");
    let find = |what: &str| {
        let page = format!(
            "/view?of=one-crash&rules=kafka-0.10&find={}",
            what.replace(' ', "+").replace('<', "%3C")
        );
        explorer.get(&page).1
    };
    assert!(find("not committed-survives").contains("✗ committed-survives"));
    let none = explorer.get("/view?of=fast-failover&find=b1.leo+=+9").1;
    assert!(none.contains("in none of the 1086 states that can follow"), "{none}");
    let slip = find("b1.hwm = 1");
    assert!(slip.contains('^') && slip.contains("did you mean"), "{slip}");
}

#[test]
fn a_trace_of_thousands_of_steps_comes_in_small_pieces() {
    let explorer = Explorer::start("check");
    let fetch = take(&explorer, &explorer.first.clone(), "b2's fetch reaches b1");
    let way = between(&fetch, "way=", "&").repeat(5000);
    let long = explorer.get(&format!("/trace?of=one-crash&rules=klog&way={way}&at=5000"));
    assert_eq!((long.0, Trace::parse(&long.1).map(|trace| trace.steps.len())), (200, Ok(5000)));

    let other = Explorer::start("check");
    let (status, opened) = other.open(long.1.as_bytes());
    assert_eq!(status, 200, "{opened}");
    for at in [0, 2500, 5000] {
        let page = other.get(&format!("{opened}&to={at}"));
        assert!(page.1.contains(&format!("step {at} of 5000")), "{}", page.1);
        let view = other.get(&address(&page.1).replace("/?", "/view?")).1;
        assert!(view.contains(&format!("step {at} of 5000")), "{view}");
        assert!(view.len() <= 20_000, "step {at} has {} bytes", view.len());
        let aside = take(&other, &address(&page.1), "b1's process dies");
        let view = other.get(&aside.replace("/?", "/view?")).1;
        assert!(view.contains(&format!("step {0} of {0}", at + 1)), "{view}");
        assert!(view.len() <= 20_000 && aside.len() <= 2_000, "{aside}");
    }
    // Who was not given the trace cannot follow such a link, and says what to do.
    let (status, what) = explorer.get(&opened);
    assert_eq!((status, what.trim_end().ends_with("open its file again")), (404, true), "{what}");
}

#[test]
fn what_is_no_trace_is_refused_with_place_and_reason() {
    let explorer = Explorer::start("check");
    let (status, what) = explorer.open(b"{}");
    assert_eq!(status, 404);
    assert!(what.starts_with("line 1, column 2: missing field"), "{what}");
    let (status, what) = explorer.open(&vec![b' '; (8 << 20) + 1]);
    assert_eq!(status, 413, "{what}");
    assert!(what.starts_with("a trace has 8 MiB at most"), "{what}");
}

#[test]
fn a_way_is_gone_along_to_what_one_looks_for() {
    let explorer = Explorer::start("check");
    let story = |more: &str| explorer.get(&format!("/view?of=kip101-scenario-1&{more}")).1;
    let page = story("find=b2.life+%3D+crashed&along=way");
    assert!(page.contains("step 12 of 17"), "{page}");
    let page = story("at=12&find=b1.leo+%3D+1&along=way");
    assert!(page.contains("step 12 of 17") && page.contains("in no later state"), "{page}");
    let page = story("go=mendable");
    assert!(page.contains("step 15 of 17") && page.contains("is the point of no return"), "{page}");
    let page = story("at=11&watch=b1.hw,+b2.hw,+b2.leo");
    let row = "<th>11</th><td>2</td><td>1</td><td>2</td>";
    assert!(page.contains(row), "{page}");
    let slip = story("watch=b1.hwm");
    assert!(slip.contains("did you mean"), "{slip}");
}
