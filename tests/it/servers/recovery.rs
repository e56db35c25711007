//! `causeway recover`, and the ways back for the other servers and hosts.

mod identities;
mod new_machine;
mod only_server;
mod three_servers;

use anyhow::Result;

use super::{begin, copies, grow, start};
use crate::hosts::steps::{on_hosts, says};
use crate::hosts::{Host, Hosts};

#[test]
fn a_recovery_leaves_one_store_that_all_find() {
    on_hosts(start)
        .stage("a cluster", begin)
        .stage("three servers", grow)
        .stage("a working store", three_servers::a_working_store_is_left_alone)
        .step("a closed port", three_servers::a_closed_port_between_followers_is_not_ok)
        .step("closed client ports", three_servers::a_majority_that_does_not_answer_here_is_left_alone)
        .step("an alarm", three_servers::an_alarm_is_not_ok)
        .step("lost keys", three_servers::lost_keys_show_and_come_back)
        .stage("a mistaken recovery", three_servers::a_join_gives_a_mistaken_recovery_up)
        .stage("later writes", three_servers::the_server_with_the_latest_writes_is_named)
        .step("forgotten writes", copies::the_last_copy_of_a_write_is_given_up_only_by_force)
        .stage("a restore", three_servers::a_snapshot_takes_the_place_of_all_members)
        .stage("a lost disk", three_servers::a_server_without_its_data_comes_back)
        .stage("a restore while the others are off", three_servers::servers_that_were_off_stop_their_members)
        .stage("a second recovery", three_servers::the_later_of_two_recoveries_holds)
        .stage("another address", three_servers::the_survivor_moves)
        .run();
}

#[test]
fn a_new_machine_takes_the_place_of_all_servers() {
    on_hosts(|| Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33), ("a4", 34), ("b1", 35)]))
        .stage("a cluster", begin)
        .stage("an image", copies::take_an_image)
        .stage("three servers", grow)
        .destructive_step("an early copy", |hosts| copies::a_recovery_with_an_early_copy_stops_the_later_servers(hosts))
        .destructive_step("an early copy without data", |hosts| {
            copies::a_host_names_the_servers_that_a_copy_lacks(hosts)
        })
        .destructive_step("a server that came later", |hosts| copies::a_server_that_came_later_stops_the_image(hosts))
        .step("early files", copies::early_files_beside_later_data_stop_no_majority)
        .stage("the image returns", copies::an_image_from_before_there_were_servers_stops)
        .step("a removed server's image", copies::the_image_of_a_removed_server_stops)
        .step("a restore on the image", copies::a_restore_on_an_early_image_stops_the_others)
        .step("a clone", copies::a_clone_leaves_its_original_alone)
        .step("a stale token", new_machine::a_server_that_cannot_take_a_new_token_admits_nobody)
        .stage("a copy, and the loss of all", new_machine::all_servers_are_lost)
        .stage("wrong snapshots", new_machine::wrong_snapshots_are_refused)
        .stage("a new machine", new_machine::a_new_machine_recovers)
        .stage("former servers", new_machine::former_servers_undo_nothing)
        .run();
}

#[test]
fn an_only_server_comes_back_on_another_machine() {
    on_hosts(|| Hosts::with_package(&[("a1", 31), ("a2", 32), ("a3", 33), ("a4", 34), ("b1", 35)]))
        .stage("a cluster", begin)
        .step("backups that hang", only_server::a_backup_directory_that_hangs_shows_and_holds_nothing_up)
        .destructive_step("a host that has left", |hosts| only_server::a_host_that_has_left_stays_out(hosts))
        .destructive_step("a host that is away", |hosts| {
            only_server::a_host_that_is_away_stays_until_it_is_removed(hosts)
        })
        .destructive_step("identities", |hosts| identities::a_running_pod_shares_its_number_with_no_other_labels(hosts))
        .destructive_step("former and damaged files", |hosts| {
            only_server::a_replaced_store_starts_only_by_force(hosts)?;
            only_server::a_recovery_goes_on_from_memory(hosts)
        })
        .destructive_step("a moved copy", |hosts| copies::a_copy_that_moves_stops_its_original(hosts))
        .destructive_step("a copy from before servers", |hosts| {
            only_server::a_copy_from_before_there_were_servers_undoes_no_revocation(hosts)
        })
        .stage("an older copy", only_server::an_older_copy_undoes_no_revocation)
        .stage("a later host", only_server::a_host_that_joined_after_the_backup_keeps_its_pods)
        .stage("no snapshot", only_server::the_store_begins_empty)
        .stage("a second recovery", only_server::two_recovered_stores_say_so)
        .stage("back to a former store", only_server::a_host_can_return_to_a_store_that_it_has_left)
        .run();
}

fn has_value(host: &Host, value: &str) -> Result<()> {
    says(host, "causeway kvstore get k", |read| read.contains(value))
}
