use std::sync::mpsc::{Sender, channel};
use std::task::{Context, Waker};

use super::*;

const LONG: Duration = Duration::from_secs(60);

/// A mapping whose lookups wait for their results, except for users named `quick…`. `down` and `fails` are failures.
fn scripted(conf: &Configuration, wait_max: Duration) -> (Groups, Sender<&'static str>) {
    let (results, received) = channel::<&'static str>();
    let received = Mutex::new(received);
    let look_up: LookUp = Box::new(move |user| {
        let next = || received.lock().recv().unwrap_or("down");
        match if user.starts_with("quick") { "staff" } else { next() } {
            "down" => Err(LookupError::Unavailable(anyhow::anyhow!("connection refused"))),
            "fails" => Err(LookupError::User(anyhow::anyhow!("time limit exceeded"))),
            names => Ok(names.split_whitespace().map(str::to_owned).collect()),
        }
    });
    (Groups::new(conf, look_up, wait_max).unwrap(), results)
}

fn with_results(wait_max: Duration, results: &[&'static str]) -> (Groups, Sender<&'static str>) {
    let (groups, sender) = scripted(&Configuration::default(), wait_max);
    results.iter().for_each(|result| sender.send(result).unwrap());
    (groups, sender)
}

/// The groups at a later time, once the lookup that this starts has ended.
fn after(groups: &Groups, begin: Instant, seconds: u64, user: &str) -> Option<String> {
    let now = begin + Duration::from_secs(seconds);
    groups.at(now, user);
    let mut state = groups.0.state.lock();
    groups.0.finished.wait_while(&mut state, |state| state.pending.contains_key(user));
    Some(state.users.get(user)?.usable(now)?.join(" "))
}

#[test]
fn groups_expire_and_so_does_having_none() {
    let ((groups, _results), begin) =
        (with_results(LONG, &["", "staff admins", "staff"]), Instant::now());
    let found = [0, 20, 50, 270, 400].map(|at| after(&groups, begin, at, "alice").unwrap());
    assert_eq!(found, ["", "", "staff admins", "staff admins", "staff"]);
}

#[test]
fn groups_are_refreshed_in_the_background() {
    for age in [280, 400] {
        let ((groups, results), begin) = (with_results(LONG * 60, &["staff"]), Instant::now());
        after(&groups, begin, 0, "alice");
        let found = groups.at(begin + Duration::from_secs(age), "alice").unwrap();
        assert_eq!(found.join(" "), "staff");
        assert!(groups.0.state.lock().pending.contains_key("alice"), "{age}");
        results.send("ops").unwrap();
        assert_eq!(after(&groups, begin, age, "alice").unwrap(), "ops");
    }
}

#[test]
fn during_an_outage_known_groups_are_used_for_a_while_and_the_server_is_spared() {
    let ((groups, _results), begin) =
        (with_results(LONG, &["staff", "down", "down", "ops"]), Instant::now());
    assert_eq!(after(&groups, begin, 0, "alice").as_deref(), Some("staff"));
    assert_eq!(after(&groups, begin, 400, "alice").as_deref(), Some("staff"));
    assert_eq!(after(&groups, begin, 410, "bob"), None, "no lookup so soon after a failure");
    assert_eq!(after(&groups, begin, 3100, "alice"), None);
    assert_eq!(after(&groups, begin, 3200, "alice").as_deref(), Some("ops"));
}

#[test]
fn the_failed_lookup_of_one_user_is_no_outage() {
    let ((groups, _results), begin) =
        (with_results(LONG, &["fails", "staff", "ops"]), Instant::now());
    assert_eq!(after(&groups, begin, 0, "alice"), None);
    assert_eq!(after(&groups, begin, 1, "bob").as_deref(), Some("staff"));
    assert_eq!(after(&groups, begin, 2, "alice"), None, "no lookup so soon after a failure");
    assert_eq!(after(&groups, begin, 60, "alice").as_deref(), Some("ops"));
}

#[tokio::test]
async fn a_slow_lookup_delays_only_its_own_callers() {
    let (groups, results) = with_results(LONG, &[]);
    let mut slow = Box::pin(groups.resolve("alice"));
    assert!(slow.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    // Now it is overdue, too.
    groups.0.state.lock().pending.get_mut("alice").unwrap().begun -= LONG;
    assert_eq!(groups.resolve("quick").await.unwrap().join(" "), "staff");
    assert_eq!((groups.resolve("alice").await, groups.try_of("alice")), (None, None));
    results.send("ops").unwrap();
    assert_eq!(slow.await.unwrap().join(" "), "ops");
    assert_eq!(groups.of("alice").join(" "), "ops");
}

#[tokio::test]
async fn without_a_cache_each_request_has_one_lookup() {
    let mut conf = Configuration::default();
    conf.set("hadoop.security.groups.cache.secs", "0");
    let (groups, results) = scripted(&conf, LONG);
    for group in ["staff", "ops"] {
        results.send(group).unwrap();
        assert_eq!(groups.resolve("alice").await.unwrap().join(" "), group);
        assert_eq!(groups.of("alice").join(" "), group);
        assert!(groups.0.state.lock().pending.is_empty());
    }
}

#[test]
fn a_server_that_hangs_takes_a_bounded_number_of_threads() {
    let (groups, _results) = with_results(Duration::ZERO, &[]);
    let users = (0..2 * THREADS_MAX).map(|number| number.to_string());
    assert!(users.clone().chain(users).all(|user| groups.try_of(&user).is_none()));
    let state = groups.0.state.lock();
    assert_eq!((state.threads, state.pending.len()), (THREADS_MAX, 2 * THREADS_MAX));
}

#[test]
fn readers_of_equal_ldap_settings_share_one_cache() {
    let read = |base: &str| {
        let mut conf = Configuration::default();
        conf.set(MAPPING, ldap::CLASS);
        conf.set(format!("{MAPPING}.ldap.url"), "ldap://ldap.invalid");
        conf.set(format!("{MAPPING}.ldap.base"), base);
        Groups::read(&conf).unwrap().0
    };
    let first = read("dc=a");
    assert!(Arc::ptr_eq(&first, &read("dc=a")));
    assert!(!Arc::ptr_eq(&first, &read("dc=b")));
}

#[test]
fn a_caller_that_waits_outlasts_an_outage_but_not_the_failures_of_one_user() {
    let wait_for = |results| with_results(Duration::from_millis(5), results).0.wait_for("a", || ());
    assert_eq!(wait_for(&["down", "down", "down", "fails", "staff"]).join(" "), "staff");
    assert!(wait_for(&["fails"; 3]).is_empty());
}

#[tokio::test]
async fn static_overrides_replace_the_mapping() {
    let mut conf = Configuration::default();
    conf.set(overrides::KEY, "quick1=old;quick1=banned, ops;\n quick2=;quick3");
    let (groups, _results) = scripted(&conf, LONG);
    for (user, expected) in
        [("quick1", "banned ops"), ("quick2", ""), ("quick3", ""), ("quick4", "staff")]
    {
        assert_eq!(groups.try_of(user).unwrap().join(" "), expected);
        assert_eq!(groups.resolve(user).await.unwrap().join(" "), expected);
        assert_eq!(groups.wait_for(user, || ()).join(" "), expected);
    }
    for malformed in ["a=b=c", "a=b,c=d", "=b"] {
        conf.set(overrides::KEY, malformed);
        assert!(Groups::read(&conf).unwrap_err().to_string().contains(overrides::KEY));
    }
}

#[test]
fn an_unsupported_mapping_is_an_error() {
    let mut conf = Configuration::default();
    conf.set(MAPPING, "org.apache.hadoop.security.CompositeGroupsMapping");
    assert!(Groups::read(&conf).unwrap_err().to_string().contains("CompositeGroupsMapping"));
}
