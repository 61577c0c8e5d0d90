//! Tests the limits and the life cycle of requests, with paused time and pages that need no cluster.

use std::{cell::Cell, convert::Infallible};

use axum::body::{Body, to_bytes};
use futures_util::{FutureExt as _, StreamExt as _, future::join_all, stream};
use quorate_client::AttemptError;
use quorate_security::sasl::Mechanism;
use tokio::task::LocalSet;

use super::*;
use crate::{
    action::{Action, Done},
    context::Context,
    pages,
    server::forms::{FORM_BYTES_MAX, LARGE_BYTES_MAX, SMALL_FORM_BYTES},
    ui::{Page, Section},
};

const SECOND: Duration = Duration::from_secs(1);

const ROUTES: &[Route] = &[
    ("/count", Handler::View(|context| Box::pin(count(context)))),
    ("/hang", Handler::View(|_| Box::pin(std::future::pending()))),
    ("/fail", Handler::View(|context| Box::pin(fail(context)))),
    ("/fail/stream", Handler::Stream(|context, _| Box::pin(fail(context).map(|page| page.map(drop))))),
    (
        "/fail/action",
        Handler::Action(Action {
            form: |_, form| {
                let text =
                    format!("{} {} on {}", form.error.unwrap_or_default(), form.command, thread_name());
                Box::pin(async { Ok(Page::new(Section::Topics, "form").fixed(text)) })
            },
            command: |_, _| format!("quoted on {}", thread_name()),
            confirmation: None,
            run: |context| Box::pin(fail(context).map(|page| page.and(Err(Error::internal())))),
        }),
    ),
    (
        "/delete",
        Handler::Action(Action {
            form: |_, _| Box::pin(async { Ok(Page::new(Section::Topics, "form")) }),
            command: |_, quorate| quorate.to_string(),
            confirmation: Some(|params| params.text("name").to_owned()),
            run: |context| Box::pin(delete(context)),
        }),
    ),
];

thread_local! {
    static RUNS: Cell<usize> = const { Cell::new(0) };
}

/// Fails in its second run.
async fn count(context: &mut Context) -> Result<Page, Error> {
    RUNS.set(RUNS.get() + 1);
    let count = context.memory.get::<u32>();
    *count += 1;
    if RUNS.get() == 2 {
        return Err("no controller\n\nevent: forged".to_owned().into());
    }
    Ok(Page::new(Section::Topics, "count").live("count", *count).live("constant", 0))
}

/// The message is the same for each cause.
async fn fail(context: &mut Context) -> Result<Page, Error> {
    let error = match context.params.text("cause") {
        "denial" => AttemptError::Denied,
        "outage" => AttemptError::Retriable,
        _ => AttemptError::Fatal,
    };
    Ok(context.cluster.with_retries(async |_| Err(error(format!("failed on {}", thread_name())))).await?)
}

fn thread_name() -> String {
    format!("{:?}", std::thread::current().id())
}

async fn delete(context: &mut Context) -> Result<Done, Error> {
    context.clock.sleep(2 * SECOND).await;
    RUNS.set(RUNS.get() + 1);
    Ok(Done { location: "/".to_owned(), notice: "deleted".to_owned() })
}

/// The router has no broker to connect to, and permits two streams.
fn with_router(routes: &'static [&[Route]], mechanisms: &[Mechanism], test: impl AsyncFnOnce(Router)) {
    let settings = Settings { connections_max: 4, mechanisms: mechanisms.to_vec(), ..Settings::default() };
    let tokio =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
    RUNS.set(0);
    let test = async {
        test(Router::new(
            routes,
            settings,
            Options::default(),
            Runtime { clock: Clock::simulated(0).0, ..Runtime::real() },
        ))
        .await;
    };
    LocalSet::new().block_on(&tokio, test.boxed_local());
}

impl Router {
    async fn send(&self, method: &str, url: &str, body: Body, peer: u8) -> Response {
        let request = axum::http::Request::builder().method(method).uri(url).header("host", "localhost");
        self.respond(request.body(body).unwrap(), [127, 0, 0, peer].into()).await
    }

    async fn get(&self, url: &str) -> Response {
        self.send("GET", url, Body::empty(), 1).await
    }

    async fn post(&self, url: &str, body: &str) -> StatusCode {
        self.send("POST", url, body.to_owned().into(), 1).await.status()
    }

    /// The text of a stream's first seconds.
    async fn events(&self, url: &str, seconds: u32) -> String {
        let chunks = self.get(url).await.into_body().into_data_stream();
        let chunks = chunks.take_until(self.clock.sleep(seconds * SECOND));
        String::from_utf8(chunks.map(Result::unwrap).collect::<Vec<_>>().await.concat()).unwrap()
    }
}

fn names(events: &str) -> Vec<&str> {
    events.lines().filter_map(|line| line.strip_prefix("event: ")).filter(|name| *name != "ping").collect()
}

#[test]
fn a_live_view_sends_changes_survives_an_error_and_ends_with_its_tab() {
    with_router(&[ROUTES], &[], async |router| {
        let events = router.events("/live/count", 5).await;
        assert_eq!(names(&events), ["region", "region", "region", "tick", "problem", "region", "tick"]);
        assert!(events.contains(r#""html":"3""#), "{events}");
        router.clock.sleep(60 * SECOND).await;
        assert_eq!(RUNS.get(), 3);
        assert_eq!(names(&router.events("/live/hang", 7).await), ["problem"]);
    });
}

#[test]
fn an_error_page_reloads_when_its_view_succeeds() {
    with_router(&[ROUTES], &[], async |router| {
        RUNS.set(1);
        let page = to_bytes(router.get("/count?a=b").await.into_body(), usize::MAX).await.unwrap();
        assert!(String::from_utf8_lossy(&page).contains("/retry/count?a=b"));
        RUNS.set(1);
        assert_eq!(names(&router.events("/retry/count", 60).await), ["tick", "tick", "reload"]);
    });
}

#[test]
fn streams_and_requests_are_limited_separately() {
    with_router(&[ROUTES], &[], async |router| {
        let streams = join_all((0..3).map(|_| router.get("/live/hang"))).await;
        assert_eq!(streams.iter().map(Response::status).collect::<Vec<_>>(), [200, 200, 503]);
        let pages = join_all((0..=REQUESTS_MAX).map(|_| router.get("/hang"))).await;
        assert!(pages.iter().all(|page| page.status() == 503));
        let pages = join_all(pages.into_iter().map(text)).await;
        assert_eq!(pages.iter().filter(|page| page.contains("other requests are in progress")).count(), 1);
        drop(streams);
        router.clock.sleep(SECOND).await;
        assert_eq!(router.get("/live/hang").await.status(), 200);
    });
}

#[test]
fn an_action_runs_only_for_a_complete_and_confirmed_form_and_outlasts_its_tab() {
    with_router(&[ROUTES], &[], async |router| {
        let large = "confirm=a&b=".to_owned() + &"x".repeat(FORM_BYTES_MAX);
        for (body, status) in [("", 400), ("confirm=b", 400), (&large, 413)] {
            assert_eq!(router.post("/delete?name=a", body).await, status);
        }
        let stalled = Body::from_stream(stream::pending::<Result<String, Infallible>>());
        assert_eq!(router.send("POST", "/delete", stalled, 1).await.status(), 408);
        assert_eq!(router.get("/delete?name=a&confirm=a").await.status(), 200);
        assert_eq!(RUNS.get(), 0);
        assert!(router.clock.timeout(SECOND, router.post("/delete?name=a", "confirm=a")).await.is_err());
        assert_eq!(router.post("/delete?name=a%0Ab", r"confirm=a\nb").await, 303);
        assert_eq!(RUNS.get(), 2);
    });
}

async fn text(response: Response) -> String {
    String::from_utf8(to_bytes(response.into_body(), usize::MAX).await.unwrap().into()).unwrap()
}

#[test]
fn a_denial_and_an_outage_differ_in_documents_streams_and_actions() {
    with_router(&[ROUTES], &[], async |router| {
        for (cause, status, words, event) in [
            ("denial", 403, "ask an administrator", "denied"),
            ("outage", 503, "quorate doctor", "problem"),
            ("rejection", 424, "failed on", "problem"),
        ] {
            let page = router.get(&format!("/fail?cause={cause}")).await;
            let form = router.send("POST", &format!("/fail/action?cause={cause}"), Body::empty(), 1).await;
            assert_eq!([page.status(), form.status()], [status; 2]);
            let (page, form) = (text(page).await, text(form).await);
            assert!(page.contains(words) && form.contains(words), "{page} {form}");
            assert_eq!(page.contains("/retry/fail"), status != 403);
            assert_eq!(form.contains("Nothing was changed"), status == 503);
            for path in ["/live/fail", "/fail/stream"] {
                let events = router.events(&format!("{path}?cause={cause}"), 9).await;
                assert!(names(&events)[0] == event && events.contains(words), "{events}");
                assert_eq!(names(&events).len() > 1, path == "/live/fail" && status != 403, "{events}");
            }
        }
    });
}

#[test]
fn only_small_forms_are_processed_on_the_thread_of_the_console() {
    with_router(&[ROUTES], &[], async |router| {
        for (path, steps) in [("/fail/action", 3), ("/command/fail/action", 1)] {
            for (bytes, own_steps) in [(SMALL_FORM_BYTES, steps), (SMALL_FORM_BYTES + 1, 0)] {
                let page = text(router.send("POST", path, "x".repeat(bytes).into(), 1).await).await;
                let counts = ["ThreadId", &thread_name()].map(|name| page.matches(name).count());
                assert_eq!(counts, [steps, own_steps], "{page}");
            }
        }
    });
}

#[test]
fn slow_uploads_hold_only_the_memory_of_their_bytes() {
    with_router(&[ROUTES], &[], async |router| {
        let stalled = |count: usize, bytes: usize| {
            let body =
                move || stream::iter([Ok::<_, Infallible>("x".repeat(bytes))]).chain(stream::pending());
            join_all((0..count).map(|_| router.send("POST", "/delete", Body::from_stream(body()), 1)))
        };
        let others = async || {
            router.clock.sleep(SECOND).await;
            let large = router.post("/command/delete", &"x".repeat(FORM_BYTES_MAX)).await;
            [router.get("/delete").await.status(), router.post("/command/delete", "a=b").await, large]
        };
        let many = stalled(4 * REQUESTS_MAX, 2 * SMALL_FORM_BYTES);
        assert_eq!(tokio::join!(many, others()).1, [200; 3]);
        let large = stalled(LARGE_BYTES_MAX / FORM_BYTES_MAX, FORM_BYTES_MAX);
        assert_eq!(tokio::join!(large, others()).1, [200, 200, 503]);
        assert_eq!(others().await, [200; 3]);
    });
}

#[test]
fn a_repeated_form_runs_once_unless_its_id_or_input_differs() {
    with_router(&[ROUTES], &[], async |router| {
        let first = "form-id=1&name=a&confirm=a";
        assert_eq!(join_all([first; 2].map(|body| router.post("/delete", body))).await, [303; 2]);
        for (body, runs) in [(first, 1), ("form-id=2&name=a&confirm=a", 2), ("form-id=1&name=b&confirm=b", 3)]
        {
            assert_eq!(router.post("/delete", body).await, 303);
            assert_eq!(RUNS.get(), runs, "{body}");
        }
    });
}

#[test]
fn failed_logins_delay_only_their_address_also_if_it_disconnects() {
    with_router(&[], &[Mechanism::Plain], async |router| {
        let log_in = |peer| router.send("POST", "/login", "user=a&password=b".into(), peer);
        for _ in 0..4 {
            assert!(router.clock.timeout(SECOND / 10, log_in(1)).await.is_err());
        }
        for (peer, status) in [(1, 429), (2, 503), (1, 503)] {
            assert_eq!(log_in(peer).await.status(), status);
        }
    });
}

#[test]
fn every_page_has_a_path_of_its_own_and_needs_a_session() {
    with_router(pages::ROUTES, &[Mechanism::Plain], async |router| {
        let paths: Vec<_> = pages::ROUTES.iter().copied().flatten().map(|route| route.0).collect();
        for path in &paths {
            assert_eq!(paths.iter().filter(|other| *other == path).count(), 1, "{path}");
            for (method, prefix) in
                [("GET", ""), ("GET", LIVE), ("GET", RETRY), ("POST", ""), ("POST", COMMAND)]
            {
                let response = router.send(method, &format!("{prefix}{path}"), Body::empty(), 1).await;
                assert!(
                    response.status() == 401
                        || response.headers()["location"].as_bytes().starts_with(b"/login?")
                );
            }
        }
    });
}

#[test]
fn the_read_only_mode_rejects_every_action_before_it_runs() {
    with_router(pages::ROUTES, &[], async |mut router| {
        router.options = Rc::new(Options { is_read_only: true, ..Options::default() });
        let routes = pages::ROUTES.iter().copied().flatten();
        let actions = Vec::from_iter(routes.filter(|route| matches!(route.1, Handler::Action(_))));
        assert!(actions.len() > 20);
        for (path, _) in actions {
            assert_eq!(router.get(path).await.status(), 403, "{path}");
            for prefix in ["", COMMAND] {
                assert_eq!(router.post(&format!("{prefix}{path}"), "name=a&confirm=a").await, 403, "{path}");
            }
        }
        assert_eq!(router.post("/logout", "").await, 303);
    });
}
