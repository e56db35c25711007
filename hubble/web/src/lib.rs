//! Hubble's web page: its built files, and the map, flows and health that it shows.
//!
//! ```text
//!   the page's URL ──query──> filters ──> Source ──flows──> live ──map, rows──> a frame a second ──> the page (ui/)
//!                                           └──nodes──> health      └──one drop──> why
//! ```
//! Flows are counted here, so what a browser gets does not grow with their rate. Each open page has one stream, and nothing is
//! kept between requests: any replica can answer any of them. It knows no users, and changes nothing.

mod base_path;
mod guard;
mod health;
mod live;
mod map;
mod query;
mod row;
mod service;
mod why;

use std::sync::Arc;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::response::Redirect;
use axum::routing::get;
use futures_util::stream::{BoxStream, Empty};
use hubble_flows::pb::observer_server::Observer;
use hubble_flows::pb::{GetAgentEventsResponse, GetFlowsResponse};
use tonic::Status;

pub use self::base_path::BasePath;
pub use self::guard::Hosts;

/// Where flows and nodes come from: the relay.
pub type Source = Arc<
    dyn Observer<
            GetFlowsStream = BoxStream<'static, Result<GetFlowsResponse, Status>>,
            GetAgentEventsStream = Empty<Result<GetAgentEventsResponse, Status>>,
        >,
>;

/// What `cargo xtask web` has built of `ui/`, by path and with its type.
const FILES: [(&str, &str, &str); 5] = [
    ("", "text/html; charset=utf-8", include_str!("../built/index.html")),
    ("page.js", "text/javascript; charset=utf-8", include_str!("../built/page.js")),
    ("page.css", "text/css; charset=utf-8", include_str!("../built/page.css")),
    ("layout.js", "text/javascript; charset=utf-8", include_str!("../built/layout.js")),
    ("icon.svg", "image/svg+xml", include_str!("../built/icon.svg")),
];

/// The longest name that is shown: that of an object of Kubernetes, or in DNS.
const MAX_NAME: usize = 253;

/// The page below `base`, and `/healthz`.
pub fn routes(source: Source, base: &BasePath, hosts: Hosts) -> Router {
    let mut routes = Router::new()
        .route(&base.join("api/live"), get(live::serve))
        .route(&base.join("api/health"), get(health::serve))
        .route(&base.join("api/why"), get(why::serve));
    for (path, kind, text) in FILES {
        routes = routes.route(&base.join(path), get(async move || ([(CONTENT_TYPE, kind)], text)));
    }
    // The page names its files relative to itself, so its address must end with a slash.
    let home = base.join("");
    if home != "/" {
        for path in ["/", home.trim_end_matches('/')] {
            let home = home.clone();
            let redirect = async move |uri: axum::http::Uri| {
                Redirect::temporary(&uri.query().map_or_else(|| home.clone(), |query| format!("{home}?{query}")))
            };
            routes = routes.route(path, get(redirect));
        }
    }
    let guard = axum::middleware::from_fn_with_state(hosts, guard::check);
    routes.layer(guard).route("/healthz", get(async || "ok\n")).with_state(source)
}

/// A name from a cluster, of bounded length and without characters that change the direction of text.
fn name(text: &str) -> String {
    runtime::printable(&text[..text.floor_char_boundary(MAX_NAME)])
}
