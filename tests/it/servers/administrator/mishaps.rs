//! What happens to a server, or is typed there. A command may refuse.

use anyhow::Result;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

use super::site::{DATA, SERVERS, SNAPSHOT, Site};

/// Moves the wall clock of every program that starts on a host by `OFFSET` seconds. The hosts share the kernel's.
const CLOCK: &str = "#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *time) {
    int failed = syscall(SYS_clock_gettime, clock, time);
    if (clock == CLOCK_REALTIME) time->tv_sec += OFFSET;
    return failed;
}";

#[derive(Debug, Clone, Copy)]
pub(super) enum Mishap {
    Lost,
    Stopped,
    OldDisk,
    EmptyDisk,
    FullDisk,
    WrongClock {
        hours: i32,
    },
    NewAddress,
    Recover {
        flags: &'static str,
    },
    Restore,
    /// Runs `join --server` towards the next server.
    Join,
    /// The next server removes this one's member.
    Removed,
}

impl Mishap {
    pub(super) fn draw(random: &mut SmallRng) -> Self {
        let all = [
            Self::Lost,
            Self::Stopped,
            Self::OldDisk,
            Self::EmptyDisk,
            Self::FullDisk,
            // So far that the certificates which it issues are not valid yet for the others.
            Self::WrongClock { hours: 400 * 24 },
            Self::WrongClock { hours: -48 },
            Self::NewAddress,
            Self::Recover { flags: "" },
            Self::Recover { flags: "--force" },
            Self::Restore,
            Self::Join,
            Self::Removed,
        ];
        *all.choose(random).expect("there are some")
    }

    pub(super) fn strike(self, site: &mut Site<'_>, server: usize) -> Result<()> {
        let (host, next) = (site.host(server)?, (server + 1) % SERVERS.len());
        let with_store_off = |change: &str| {
            host.run(&format!("systemctl stop causeway-store; {change}; systemctl start causeway-store || true"))
        };
        match self {
            _ if site.servers[server].is_lost => {}
            // One keeps the cluster's keys.
            Self::Lost if site.running().len() == 1 => {}
            Self::Lost => {
                host.lose()?;
                site.servers[server].is_lost = true;
                site.note_forgetting(server);
            }
            Self::Stopped => drop(host.run("systemctl stop causeway-store")?),
            Self::OldDisk => {
                with_store_off(&format!("rm -rf {DATA}/*; cp -a /srv/copy/. {DATA}"))?;
                site.note_forgetting(server);
            }
            Self::EmptyDisk => {
                with_store_off(&format!("rm -rf {DATA}/*"))?;
                site.note_forgetting(server);
            }
            Self::FullDisk => drop(host.run(&format!("cat /dev/zero >>{DATA}/ballast || true"))?),
            Self::WrongClock { hours } => {
                host.run(&format!(
                    "rm -f /etc/ld.so.preload /srv/clock.so
                     cc -shared -fPIC -DOFFSET={} -x c -o /srv/clock.so - <<'EOF'\n{CLOCK}\nEOF
                     echo /srv/clock.so >/etc/ld.so.preload; systemctl try-restart causeway-store causeway-join || true",
                    hours * 3600
                ))?;
            }
            Self::NewAddress if site.servers[server].has_moved => {}
            Self::NewAddress => {
                let old = site.address(server);
                let moved = &mut site.servers[server];
                // Each server has two addresses, and takes the other.
                (moved.number, moved.has_moved) =
                    (if moved.number < 50 { moved.number + 60 } else { moved.number - 60 }, true);
                host.run(&format!(
                    "ip address del {old}/24 dev eth0; ip address add {}/24 dev eth0; ip route replace default via 192.168.50.1",
                    site.address(server)
                ))?;
            }
            Self::Recover { flags } => drop(site.recover(server, flags)?),
            Self::Restore => drop(site.recover(server, &format!("--snapshot {SNAPSHOT} --force"))?),
            Self::Join => {
                let (to, token, own) = (site.address(next), &site.token, site.address_flag(server));
                let said = host.run(&format!("causeway join --server --wait 10s {own} {to} {token} || true"))?;
                println!("{said}");
                if said.contains("becomes a new member") && site.recovered == Some(server) {
                    // It has said that it sets the recovered store aside.
                    site.owed.clear();
                }
            }
            Self::Removed if site.servers[next].is_lost => {}
            Self::Removed => {
                let command = format!("timeout 10 causeway kvstore member remove {} || true", SERVERS[server]);
                println!("{}", site.host(next)?.run(&command)?);
            }
        }
        Ok(())
    }
}
