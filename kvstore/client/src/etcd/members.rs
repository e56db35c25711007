//! The endpoints of a store: those of the configuration, and those that its member list has named.

use std::path::PathBuf;

use rand::seq::SliceRandom;

use super::known_store::KnownStore;
use crate::{
    EtcdConfig,
    config::{Address, check_endpoint},
};

/// More members than any etcd has.
const MAX_LEARNED: usize = 16;

/// Stores that a client remembers having left.
const MAX_FORMER: usize = 8;
/// How the line with the IDs begins. Earlier releases skip it.
const IDS: &str = "# store IDs:";
/// The same for the dropped members.
const DROPPED: &str = "# dropped:";

pub(super) type Endpoint = (String, Address);

pub(super) struct Members {
    configured: Vec<Endpoint>,
    /// Sorted.
    urls: Vec<String>,
    /// Those that the store had before it named only one. That may be a copy from before it had others, which they will stop, or a
    /// recovery that is lost and made again on one of them.
    dropped: Vec<String>,
    /// That of the store with these members, after those of the stores that it has replaced.
    store_ids: Vec<u64>,
    /// In the order in which they are asked. Configured ones that are no members any more come last.
    order: Vec<Endpoint>,
    /// The one that took the last connection.
    last: Option<Address>,
    scheme: &'static str,
    /// The file of learned URLs, and its first line, which names the configuration that they were learned with.
    file: Option<(PathBuf, String)>,
}

/// What the file says.
#[derive(Default)]
struct Saved {
    urls: Vec<String>,
    dropped: Vec<String>,
    store_ids: Vec<u64>,
    /// The URLs were learned with this configuration, or include one of its endpoints.
    is_of_store: bool,
}

impl Members {
    pub(super) fn new(config: &EtcdConfig, is_tls: bool) -> Self {
        let file = members_file(config);
        let scheme = if is_tls { "https://" } else { "http://" };
        let (configured, order, urls, dropped) = Default::default();
        let saved = saved(config);
        let mut members =
            Self { configured, order, urls, dropped, store_ids: saved.store_ids, last: None, scheme, file };
        members.configure(config);
        members.urls = members.usable(saved.urls.iter().map(String::as_str));
        members.dropped = members.usable(saved.dropped.iter().map(String::as_str));
        members.arrange();
        members
    }

    /// Takes the addresses that the configuration has now.
    pub(super) fn configure(&mut self, config: &EtcdConfig) {
        let of = |endpoint: &String| {
            config.addresses(endpoint).into_iter().map(|it| (endpoint.clone(), it)).collect::<Vec<_>>()
        };
        self.configured = config.endpoints.iter().flat_map(of).collect();
        self.configured.shuffle(&mut rand::rng());
        self.arrange();
    }

    /// Adds the members that another process has saved since, to be tried last. This one may have lost the others before it heard of them.
    pub(super) fn recall(&mut self, config: &EtcdConfig) {
        let saved = read_file(config);
        // A recovery drops the members that this process was configured with.
        let is_of_store = saved.is_of_store || config.endpoints.iter().any(|url| saved.dropped.contains(url));
        let mut new = self.usable(saved.urls.iter().filter(|_| is_of_store).map(String::as_str));
        new.retain(|url| !self.urls.contains(url) && !self.dropped.contains(url));
        if !new.is_empty() {
            self.dropped.splice(..0, new);
            self.dropped.truncate(MAX_LEARNED);
            self.arrange();
        }
    }

    pub(super) fn first_configured(&self) -> Option<&Address> {
        self.configured.first().map(|(_, address)| address)
    }

    pub(super) fn has_choice(&self) -> bool {
        self.order.len() > 1
    }

    /// All, with the one that took the last connection at the end.
    pub(super) fn to_try(&self) -> Vec<Endpoint> {
        let mut order = self.order.clone();
        if let Some(at) = order.iter().position(|(_, address)| Some(address) == self.last.as_ref()) {
            order.rotate_left(at + 1);
        }
        order
    }

    pub(super) fn connected(&mut self, address: Address) {
        self.last = Some(address);
    }

    /// The endpoint that took the last connection.
    pub(super) fn in_use(&self) -> Option<String> {
        self.order.iter().find(|(_, address)| Some(address) == self.last.as_ref()).map(|(name, _)| name.clone())
    }

    /// `None` for a store that has never had several members.
    pub(super) fn known_store(&self) -> Option<KnownStore> {
        let (id, former) = self.store_ids.split_last()?;
        Some(KnownStore { id: *id, former: former.to_vec(), urls: self.urls.clone() })
    }

    /// Takes the ID of the store, and the client URLs of its members.
    pub(super) fn learn<'a>(&mut self, store_id: u64, urls: impl Iterator<Item = &'a str>) {
        let urls = self.usable(urls);
        let is_known = urls == self.urls && self.store_ids.last() == Some(&store_id);
        // A single member's URL adds nothing, and behind a proxy it may be of no use.
        if is_known || (urls.len() < 2 && self.urls.is_empty()) {
            return;
        }
        let before = std::mem::replace(&mut self.urls, urls);
        let former = before.into_iter().chain(std::mem::take(&mut self.dropped));
        let may_return = |url: &String| self.urls.len() == 1 && !self.urls.contains(url);
        self.dropped = former.filter(may_return).take(MAX_LEARNED).collect();
        self.store_ids.retain(|id| *id != store_id);
        self.store_ids.drain(..self.store_ids.len().saturating_sub(MAX_FORMER));
        self.store_ids.push(store_id);
        self.arrange();
        self.save();
    }

    fn save(&self) {
        let Some((path, head)) = &self.file else { return };
        let ids: Vec<String> = self.store_ids.iter().map(|id| format!("{id:x}")).collect();
        let mut text = format!("{head}\n{IDS} {}\n{}\n", ids.join(" "), self.urls.join("\n"));
        if !self.dropped.is_empty() {
            text += &format!("{DROPPED} {}\n", self.dropped.join(" "));
        }
        if let Err(error) = atomic_file::write_without_sync(path, text, 0o644) {
            // Only root's processes can.
            tracing::debug!(%error, file = %path.display(), "cannot save the members of the store");
        }
    }

    fn usable<'a>(&self, urls: impl Iterator<Item = &'a str>) -> Vec<String> {
        let usable = urls.filter(|url| url.starts_with(self.scheme) && check_endpoint(url).is_ok());
        let mut urls: Vec<String> = usable.take(MAX_LEARNED).map(str::to_owned).collect();
        urls.sort_unstable();
        urls
    }

    fn arrange(&mut self) {
        let mut order: Vec<Endpoint> = self.urls.iter().map(|url| (url.clone(), Address::of(url))).collect();
        order.shuffle(&mut rand::rng());
        let others = self.configured.iter().filter(|(_, address)| order.iter().all(|(_, member)| member != address));
        self.order = [order.clone(), others.cloned().collect()].concat();
        for dropped in self.dropped.iter().map(|url| (url.clone(), Address::of(url))) {
            if self.order.iter().all(|(_, address)| *address != dropped.1) {
                self.order.push(dropped);
            }
        }
    }
}

/// The members that an earlier process has learned, or else the configured endpoints. These may be long gone.
pub fn known_endpoints(config: &EtcdConfig) -> Vec<String> {
    let saved = saved(config).urls;
    if saved.is_empty() { config.endpoints.clone() } else { saved }
}

fn members_file(config: &EtcdConfig) -> Option<(PathBuf, String)> {
    let path = config.members_file.clone().filter(|_| config.auto_sync_interval != Some(0))?;
    Some((path, format!("# members of {}", config.endpoints.join(","))))
}

/// Nothing if the file is of another store.
fn saved(config: &EtcdConfig) -> Saved {
    Some(read_file(config)).filter(|saved| saved.is_of_store).unwrap_or_default()
}

fn read_file(config: &EtcdConfig) -> Saved {
    let Some((path, head)) = members_file(config) else { return Saved::default() };
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let urls = text.lines().skip(1).filter(|url| check_endpoint(url).is_ok()).take(MAX_LEARNED);
    let urls: Vec<String> = urls.map(str::to_owned).collect();
    let is_of_store = text.lines().next() == Some(&head) || config.endpoints.iter().any(|url| urls.contains(url));
    let words = |head| text.lines().find_map(|line| line.strip_prefix(head)).unwrap_or_default().split_whitespace();
    let dropped = words(DROPPED).map(str::to_owned).collect();
    let store_ids = words(IDS).filter_map(|id| u64::from_str_radix(id, 16).ok()).take(MAX_FORMER + 1).collect();
    Saved { urls, dropped, store_ids, is_of_store }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_process_knows_the_members_unless_it_is_given_another_store() {
        let folder = tempfile::tempdir().unwrap();
        let members = |url: &str| {
            Members::new(
                &EtcdConfig { members_file: Some(folder.path().join("m")), ..EtcdConfig::insecure(url) },
                false,
            )
        };
        members("http://a:1").learn(7, ["http://b:1", "http://c:1", "https://d:1", "http://no port"].into_iter());
        let mut next = members("http://a:1");
        let names = |members: &Members| members.to_try().into_iter().map(|(name, _)| name).collect::<Vec<_>>();
        assert_eq!((names(&next).len(), names(&next)[2].as_str()), (3, "http://a:1"));
        next.connected(Address::of("http://b:1"));
        assert_eq!(names(&next)[2], "http://b:1");
        assert_eq!(names(&members("http://a:11")), ["http://a:11"]);
        assert_eq!(names(&members("http://c:1")).len(), 2, "a new server is given its own member");
        next.learn(8, ["http://c:1"].into_iter());
        let after_recovery = ["http://c:1", "http://a:1", "http://b:1"];
        assert_eq!(
            names(&members("http://a:1")),
            after_recovery,
            "the survivor comes first, and a second recovery is found"
        );
        assert_eq!(members("http://a:1").known_store().map(|it| (it.id, it.former)), Some((8, vec![7])));
        assert!(members("http://a:11").known_store().is_none());
    }

    /// Regression: a new server's agent tried only the former servers, which were lost just after its join.
    #[test]
    fn a_process_that_reaches_nobody_looks_at_what_others_have_learned() {
        let folder = tempfile::tempdir().unwrap();
        let config = EtcdConfig { members_file: Some(folder.path().join("m")), ..EtcdConfig::insecure("http://a:1") };
        let [early, late] = [(); 2].map(|()| Members::new(&config, false));
        let recalled = |mut running: Members| {
            running.recall(&config);
            Vec::from_iter(running.to_try().into_iter().map(|(name, _)| name))
        };
        Members::new(&config, false).learn(7, ["http://a:1", "http://b:1"].into_iter());
        assert_eq!(recalled(early), ["http://a:1", "http://b:1"]);
        let of_survivor = EtcdConfig { endpoints: vec!["http://b:1".to_owned()], ..config.clone() };
        Members::new(&of_survivor, false).learn(8, ["http://b:1"].into_iter());
        assert_eq!(recalled(late), ["http://a:1", "http://b:1"], "after a recovery");
    }

    #[test]
    fn a_copy_that_names_only_itself_does_not_make_a_client_forget_the_others() {
        let folder = tempfile::tempdir().unwrap();
        let config = EtcdConfig { members_file: Some(folder.path().join("m")), ..EtcdConfig::insecure("http://a:1") };
        let after = |urls: &[&str]| {
            Members::new(&config, false).learn(7, urls.iter().copied());
            Vec::from_iter(Members::new(&config, false).to_try().into_iter().map(|(name, _)| name))
        };
        after(&["http://a:1", "http://b:1", "http://c:1"]);
        assert_eq!(after(&["http://a:1"]), ["http://a:1", "http://b:1", "http://c:1"]);
        assert_eq!(known_endpoints(&config), ["http://a:1"], "they are no members");
        assert_eq!(after(&["http://a:1", "http://d:1"]).len(), 2);
    }
}
