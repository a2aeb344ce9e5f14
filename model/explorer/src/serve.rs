//! The Explorer's HTTP server: the page, its assets, and trace upload and download.

use std::io::{self, IsTerminal as _, Write as _};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::body::Bytes;
use axum::extract::rejection::{BytesRejection, FormRejection, QueryRejection};
use axum::extract::{DefaultBodyLimit, Form, Path, Query as QueryParams, RawQuery, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Extension, Router};
use klog_show::workbench;
use klog_trace::searched;
use klog_verify::paths::loss::without_and_with_epochs;
use klog_verify::paths::search::with_cancellation;
use klog_verify::traces::AnyTrace;
use klog_verify::{abort, in_force, names};
use levelwise::panic_message;
use serde::Deserialize;
use tokio::net::TcpListener;

use super::free;
use super::library::Library;
use super::page::config::form::Fields;
use super::page::home::home;
use super::page::{self, document, fragment, saved};
use super::query::{PageState, Query};
use super::recordings::Recordings;
use super::verdict::{Judge, Progress, Trial, Verdict};
use crate::link_bounds;

const STYLE: &str = include_str!("../assets/page.css");
const SCRIPT: &str = include_str!("../assets/page.js");

/// The page loads nothing from elsewhere, and cannot be framed.
const POLICY: &str = "default-src 'none'; style-src 'self' 'unsafe-inline'; script-src 'self'; \
                      connect-src 'self'; img-src 'self' data:; base-uri 'none'; \
                      form-action 'self'; frame-ancestors 'none'";

const MAX_UPLOAD_BYTES: usize = 8 << 20;

/// A bound socket that is not serving yet.
pub struct Server {
    listener: std::net::TcpListener,
    address: SocketAddr,
    recordings: Arc<Recordings>,
}

impl Server {
    /// Binds the address. Port 0 picks any free port.
    pub fn bind(requested: SocketAddr) -> Result<Self, String> {
        let bind = || {
            let listener = std::net::TcpListener::bind(requested)?;
            listener.set_nonblocking(true)?;
            let address = listener.local_addr()?;
            Ok(Self { listener, address, recordings: Arc::default() })
        };
        bind().map_err(|e: io::Error| {
            format!("cannot listen on {requested}: {e}; choose another --address")
        })
    }

    /// Opens a trace of `conform search`, and returns its page for [`Self::announce`].
    pub fn open_searched(&self, trace: searched::Trace) -> String {
        self.recordings.keep(trace)
    }

    /// Prints the URL of `page` on standard output, and returns the bound address.
    pub fn announce(&self, page: &str) -> Result<SocketAddr, String> {
        let address = self.address;
        let line = format!("exploring on http://{address}/{page} (Ctrl-C to stop)\n");
        let printed = io::stdout().write_all(line.as_bytes());
        printed.map(|()| address).map_err(|e| {
            format!("cannot print the address http://{address}/: {e}; free some space")
        })
    }

    /// Serves until the process ends.
    pub fn serve(self, library: Arc<dyn Library>) -> Result<(), String> {
        let Self { listener, address, recordings } = self;
        // A person takes longer to open the address than the home page's searches take.
        if io::stdout().is_terminal() {
            std::thread::spawn(without_and_with_epochs);
        }
        let run = || {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_io().build()?;
            let router = router(library, address).layer(Extension(recordings));
            runtime.block_on(
                async move { axum::serve(TcpListener::from_std(listener)?, router).await },
            )
        };
        run().map_err(|e: io::Error| {
            format!("cannot serve on {address}: {e}; choose another --address")
        })
    }
}

fn router(library: Arc<dyn Library>, address: SocketAddr) -> Router {
    let asset = |content_type: &'static str, text: String| {
        get(move || async move { ([(header::CONTENT_TYPE, content_type)], text) })
    };
    let script = |text: &str| asset("text/javascript; charset=utf-8", text.to_owned());

    Router::new()
        .route("/", get(page))
        .route("/config", get(config).post(pasted).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .route("/view", get(view))
        .route("/trace", get(trace))
        .route("/sequence.svg", get(sequence))
        .route("/open", post(open).layer(DefaultBodyLimit::max(MAX_UPLOAD_BYTES)))
        .route("/searched/{name}", get(searched_page))
        .route("/save", get(save))
        .route("/verdict", get(verdict).layer(Extension(Arc::<Judge>::default())))
        .route("/page.css", asset("text/css; charset=utf-8", workbench::style() + STYLE))
        .route("/page.js", script(SCRIPT))
        .route("/player.js", script(workbench::PLAYER))
        .route("/saved.js", script(workbench::SAVED))
        .route("/motion.js", script(workbench::MOTION))
        .fallback(unknown_page)
        .with_state(library)
        .layer(middleware::from_fn(move |request, next| guard(address, request, next)))
}

type SharedLibrary = State<Arc<dyn Library>>;

/// Serves a whole page, or the home page if there is no query.
async fn page(
    library: SharedLibrary,
    RawQuery(raw): RawQuery,
    query: Result<QueryParams<Query>, QueryRejection>,
) -> Response {
    let Ok(QueryParams(query)) = query else {
        let why = "a part of it is given twice, or is not the number that it should be";
        return damaged_link(library.as_ref(), StatusCode::BAD_REQUEST, why);
    };

    let render = move |library: &dyn Library| {
        let is_first = raw.is_none_or(|raw| raw.is_empty());
        let page = if is_first { home(library) } else { document(library, &query) };
        Ok(html(page?.into_string()))
    };
    let result = try_blocking(library.clone(), render).await;
    result.unwrap_or_else(|(status, why)| damaged_link(library.as_ref(), status, &why))
}

/// Serves the page of a trace of `conform search`.
async fn searched_page(
    library: SharedLibrary,
    Extension(recordings): Extension<Arc<Recordings>>,
    Path(name): Path<String>,
) -> Response {
    let render = move |library: &dyn Library| {
        let trace = recordings.named(&name)?;
        Ok(html(page::searched::document(library, &trace).into_string()))
    };
    let result = try_blocking(library.clone(), render).await;
    result.unwrap_or_else(|(status, why)| damaged_link(library.as_ref(), status, &why))
}

async fn unknown_page(library: SharedLibrary) -> Response {
    damaged_link(library.as_ref(), StatusCode::NOT_FOUND, "the Explorer has no such page")
}

fn damaged_link(library: &dyn Library, status: StatusCode, why: &str) -> Response {
    (status, html(page::damaged_link(library, why).into_string())).into_response()
}

/// Serves the result of `check config` for the settings in the query.
async fn config(library: SharedLibrary, QueryParams(query): QueryParams<Fields>) -> Response {
    config_page(library, query, StatusCode::NOT_FOUND).await
}

/// Serves the result of `check config` for a pasted file. This uses POST, because the file may be
/// long or contain passwords.
async fn pasted(library: SharedLibrary, form: Result<Form<Fields>, FormRejection>) -> Response {
    let fields = match form {
        Ok(Form(fields)) => fields,
        Err(error) => {
            let message = "expected a form of up to 8 MiB; give the file to `check config`\n";
            return (error.status(), message).into_response();
        }
    };
    config_page(library, fields, StatusCode::UNPROCESSABLE_ENTITY).await
}

/// Serves the result for a form. An invalid form is shown again, with the status `on_error`.
async fn config_page(library: SharedLibrary, fields: Fields, on_error: StatusCode) -> Response {
    let render = move |library: &dyn Library| {
        let (status, page) = match page::config::config(library, &fields) {
            Ok(page) => (StatusCode::OK, page),
            Err(why) => (on_error, page::config::refusal(library, &fields, &why)),
        };
        Ok((status, html(page.into_string())).into_response())
    };
    run_blocking(library, render).await
}

/// Serves the part of the page that changes with each step.
async fn view(library: SharedLibrary, QueryParams(query): QueryParams<Query>) -> Response {
    let render = move |library: &dyn Library| {
        let page = PageState::resolve(library, &query)?;
        Ok(html(fragment(&page).into_string()))
    };
    run_blocking(library, render).await
}

/// Serves the whole path as a trace file for `check show` and `conform replay`.
async fn trace(library: SharedLibrary, QueryParams(query): QueryParams<Query>) -> Response {
    let record = move |library: &dyn Library| {
        let page = PageState::resolve(library, &query)?;
        let text = saved::trace(&page).to_text();
        let name = HeaderValue::from_static("attachment; filename=\"trace.jsonl\"");
        let content_type = HeaderValue::from_static("application/jsonl");
        Ok(([(header::CONTENT_TYPE, content_type), (header::CONTENT_DISPOSITION, name)], text)
            .into_response())
    };
    run_blocking(library, record).await
}

/// Serves the whole path as one HTML file that needs no server.
async fn save(library: SharedLibrary, QueryParams(query): QueryParams<Query>) -> Response {
    let write = move |library: &dyn Library| {
        let page = PageState::resolve(library, &query)?;
        let text = saved::html(&page);
        let name = HeaderValue::from_static("attachment; filename=\"kaen-log.html\"");
        Ok(([(header::CONTENT_DISPOSITION, name)], html(text)).into_response())
    };
    run_blocking(library, write).await
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct VerdictQuery {
    rules: String,
    /// The bounds of the page, which are searched first.
    within: String,
    /// Tells the tabs of a browser apart, each of which waits for at most one verdict.
    tab: String,
    /// With `cancel`, the tab no longer waits.
    search: String,
}

/// Serves the verdict on a protocol, or how far it has come. The first request begins the search.
async fn verdict(
    library: SharedLibrary,
    Extension(judge): Extension<Arc<Judge>>,
    QueryParams(VerdictQuery { rules, within, tab, search }): QueryParams<VerdictQuery>,
) -> Response {
    let render = move |_: &dyn Library| {
        let scope = link_bounds::decode(&within)?;
        let address = page::verdict::address(&rules, &link_bounds::encode(&scope));

        let shown = |verdict: Option<&Verdict>, progress: &Progress| {
            html(page::verdict::judged(&address, verdict, progress).into_string())
        };
        if search == "cancel" {
            judge.leave(&tab);
            return Ok(shown(Some(&Verdict::Cancelled), &Progress::default()));
        }

        in_force::require_every_fault(&names::protocol(&rules)?)?;
        // The bounds of free play are far too large to search.
        let is_searchable = scope.bounds.records < free::RECORDS;
        let cluster = is_searchable.then_some(scope);

        let trial = judge.watch(&address, &tab, || Trial::begin(rules.clone(), cluster));
        Ok(shown(trial.verdict.get(), &trial.progress))
    };
    run_blocking(library, render).await
}

/// Imports an uploaded trace, and responds with the URL of its initial state.
async fn open(
    library: SharedLibrary,
    Extension(recordings): Extension<Arc<Recordings>>,
    text: Result<Bytes, BytesRejection>,
) -> Response {
    let Ok(text) = text else {
        let message = "the trace is larger than 8 MiB; open a shorter one\n";
        return (StatusCode::PAYLOAD_TOO_LARGE, message).into_response();
    };
    let import = move |library: &dyn Library| {
        let page = match AnyTrace::parse(&text)? {
            AnyTrace::Model(trace) => format!("?of={}", library.import(&trace)?),
            AnyTrace::Searched(trace) => recordings.keep(*trace),
        };
        Ok(format!("/{page}").into_response())
    };
    run_blocking(library, import).await
}

/// Serves the whole path as a sequence diagram.
async fn sequence(library: SharedLibrary, QueryParams(query): QueryParams<Query>) -> Response {
    let draw = move |library: &dyn Library| {
        let page = PageState::resolve(library, &query)?;
        let text = saved::sequence(&page);
        Ok(([(header::CONTENT_TYPE, "image/svg+xml")], text).into_response())
    };
    run_blocking(library, draw).await
}

fn html(text: String) -> Response {
    ([(header::CONTENT_TYPE, "text/html; charset=utf-8")], text).into_response()
}

/// Cancels a request's searches when its future is dropped, as it is if the client disconnects.
#[derive(Default)]
struct CancelOnDrop(Arc<AtomicBool>);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Like [`try_blocking`], and responds to a failure in plain text.
async fn run_blocking(
    library: SharedLibrary,
    work: impl FnOnce(&dyn Library) -> Result<Response, String> + Send + 'static,
) -> Response {
    let result = try_blocking(library, work).await;
    result.unwrap_or_else(|(status, why)| (status, why + "\n").into_response())
}

/// Runs `work` on the blocking pool, so that a long search does not delay other requests.
async fn try_blocking(
    State(library): SharedLibrary,
    work: impl FnOnce(&dyn Library) -> Result<Response, String> + Send + 'static,
) -> Result<Response, (StatusCode, String)> {
    let cancel = CancelOnDrop::default();
    let cancelled = Arc::clone(&cancel.0);
    let work = move || with_cancellation(cancelled, || work(library.as_ref()));

    let panic = match tokio::task::spawn_blocking(work).await {
        Ok(result) => return result.map_err(|why| (StatusCode::NOT_FOUND, why)),
        Err(error) => error.try_into_panic().ok(),
    };
    match panic.and_then(|panic| abort::sentence(&panic_message(panic.as_ref()))) {
        Some(sentence) => Err((StatusCode::UNPROCESSABLE_ENTITY, sentence)),
        None => {
            Err((StatusCode::INTERNAL_SERVER_ERROR, "the page failed; see the terminal".into()))
        }
    }
}

/// Rejects requests for other hosts (DNS rebinding) or from other origins, and adds the security
/// headers.
async fn guard(address: SocketAddr, request: Request, next: Next) -> Response {
    if let Err(message) = check_origin(request.headers(), address) {
        return (StatusCode::FORBIDDEN, message + "\n").into_response();
    }
    let mut response = next.run(request).await;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_SECURITY_POLICY, HeaderValue::from_static(POLICY));
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    // Under `no-referrer`, a browser would post our own forms with the origin `null`.
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("same-origin"));
    response
}

/// Checks that the `Host` and `Origin` headers name this server.
fn check_origin(headers: &HeaderMap, address: SocketAddr) -> Result<(), String> {
    let port = address.port();
    let names = [format!("localhost:{port}"), format!("127.0.0.1:{port}"), format!("[::1]:{port}")];
    let ours = |host: &str| host == address.to_string() || names.iter().any(|name| name == host);
    let text = |value: Option<&HeaderValue>| value.map(|v| v.to_str().unwrap_or("").to_owned());
    let host = text(headers.get(header::HOST)).unwrap_or_default();
    if !ours(&host) {
        return Err(format!("this is {address}, not `{host}`; open http://{address}/"));
    }
    match text(headers.get(header::ORIGIN)) {
        Some(origin) if !origin.strip_prefix("http://").is_some_and(ours) => {
            Err(format!("requests from the origin `{origin}` are not allowed"))
        }
        _ => Ok(()),
    }
}
