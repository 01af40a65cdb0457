//! The pages of a daemon's web port, each with the callers who may request it.

use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::routing::MethodRouter;

use crate::{HttpSettings, guard, page, strangers};

/// Who may request a page. On a port without authentication, all but the first two mean the clients in the trusted networks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Callers {
    /// Any client. The page has no data of users, and changes nothing.
    Anonymous,
    /// Prometheus: all users, or any client if the port has no authentication or the page checks a token of its own.
    Scrapers,
    /// All users.
    Users,
    /// Read-only administrators and the console. The OM also admits users, since it knows which of them are locked out.
    Operators,
    /// Administrators.
    Administrators,
}

/// A set of pages. A web port serves nothing else, so no page lacks its [`Callers`].
#[derive(Clone, Default)]
pub struct Pages(Vec<(&'static str, Callers, MethodRouter)>);

impl Pages {
    /// A single page.
    pub fn one(path: &'static str, callers: Callers, handler: MethodRouter) -> Self {
        Self(vec![(path, callers, handler)])
    }

    /// These pages and `others`.
    #[must_use]
    pub fn merge(mut self, others: Self) -> Self {
        self.0.extend(others.0);
        self
    }

    /// Wraps each handler, such as in a further check.
    #[must_use]
    pub(crate) fn map(self, wrap: impl Fn(MethodRouter) -> MethodRouter) -> Self {
        Self(self.0.into_iter().map(|(path, callers, page)| (path, callers, wrap(page))).collect())
    }

    /// The pages of these callers, without any check of them.
    pub(crate) fn unchecked(&self, callers: Callers) -> Router {
        let pages = self.0.iter().filter(|(_, of_page, _)| *of_page == callers);
        pages
            .fold(Router::new(), |router, (path, _, handler)| router.route(path, handler.clone()))
            .method_not_allowed_fallback(page::wrong_method)
    }

    /// Puts the check of its callers in front of each page. An unknown path counts as a page for all users.
    pub(crate) fn into_router(self, settings: &HttpSettings) -> Router {
        let checked = |pages: Router, callers: Callers| match &settings.guard {
            Some(guard) => pages.layer(from_fn_with_state((guard.clone(), callers), guard::check)),
            None => strangers::reject(pages),
        };
        let metrics = match (&settings.guard, &settings.prometheus_token) {
            (Some(_), None) => checked(self.unchecked(Callers::Scrapers), Callers::Users),
            _ => self.unchecked(Callers::Scrapers),
        };
        let restricted = [Callers::Operators, Callers::Administrators]
            .into_iter()
            .fold(metrics, |all, callers| all.merge(checked(self.unchecked(callers), callers)))
            .merge(checked(
                self.unchecked(Callers::Users).fallback(page::not_found),
                Callers::Users,
            ));
        settings.reject_other_sites(restricted).merge(self.unchecked(Callers::Anonymous))
    }
}
