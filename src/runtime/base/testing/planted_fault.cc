#include <algorithm>
#include <bitset>
#include <utility>

#include "runtime/base/testing/fault.h"

namespace plumeria {
namespace {
std::bitset<128> current;  // by the number of the fault
}  // namespace

bool planted(Fault fault) { return current[static_cast<std::size_t>(fault)]; }

void plant(Fault fault) { current.reset().set(static_cast<std::size_t>(fault)); }

bool plant_named(std::string_view names) {
  constexpr std::pair<std::string_view, Fault> all[] = {
      {"none", Fault::none},
      {"no_fence", Fault::no_fence},
      {"release_before_flush", Fault::release_before_flush},
      {"trim_before_flush", Fault::trim_before_flush},
      {"replay_without_version_check", Fault::replay_without_version_check},
      {"delta_without_image", Fault::delta_without_image},
      {"gainer_grants_early", Fault::gainer_grants_early},
      {"coordinator_never_challenged", Fault::coordinator_never_challenged},
      {"stalled_mount_renewed", Fault::stalled_mount_renewed},
      {"shared_report_proves_lock", Fault::shared_report_proves_lock},
      {"delegated_beside_holder", Fault::delegated_beside_holder},
      {"delegation_used_while_suspended", Fault::delegation_used_while_suspended},
      {"delegation_outlives_epoch", Fault::delegation_outlives_epoch},
      {"delegation_hides_deadlock", Fault::delegation_hides_deadlock},
      {"silent_lease_ended", Fault::silent_lease_ended},
      {"locks_not_reclaimed", Fault::locks_not_reclaimed},
      {"taken_lock_reclaimed", Fault::taken_lock_reclaimed},
      {"lost_lock_not_refused", Fault::lost_lock_not_refused},
      {"redo_ignores_changes", Fault::redo_ignores_changes},
      {"redo_ignores_locks", Fault::redo_ignores_locks},
      {"in_transition_ignored", Fault::in_transition_ignored},
      {"kernel_invalidation_left_out", Fault::kernel_invalidation_left_out},
      {"stale_end_ignored", Fault::stale_end_ignored},
      {"silent_holder_trusted", Fault::silent_holder_trusted},
      {"clean_data_survive_revoke", Fault::clean_data_survive_revoke},
      {"logged_data_overwritten", Fault::logged_data_overwritten},
      {"deferred_data_trimmed", Fault::deferred_data_trimmed},
      {"deferred_data_withheld", Fault::deferred_data_withheld},
      {"inode_before_logged_data", Fault::inode_before_logged_data},
      {"segment_assumed_empty", Fault::segment_assumed_empty},
      {"renewal_counted_from_reply", Fault::renewal_counted_from_reply},
      {"locked_out_of_order", Fault::locked_out_of_order},
      {"old_server_believed", Fault::old_server_believed},
      {"discard_before_trim", Fault::discard_before_trim},
      {"lost_write_ignored", Fault::lost_write_ignored},
      {"broadcast_without_guard", Fault::broadcast_without_guard},
      {"transfer_base_not_checked", Fault::transfer_base_not_checked},
      {"transfer_request_without_delta", Fault::transfer_request_without_delta},
      {"transfer_left_out_of_report", Fault::transfer_left_out_of_report},
      {"transfer_record_before_flush", Fault::transfer_record_before_flush},
      {"transfer_fdatasync_without_record", Fault::transfer_fdatasync_without_record},
      {"transfer_copy_dropped_at_release", Fault::transfer_copy_dropped_at_release},
      {"transfer_forgotten_after_failure", Fault::transfer_forgotten_after_failure},
      {"transfer_not_adopted_at_read", Fault::transfer_not_adopted_at_read},
      {"images_outlast_grant", Fault::images_outlast_grant},
      {"images_fence_not_checked", Fault::images_fence_not_checked},
      {"range_released_before_flush", Fault::range_released_before_flush},
      {"range_size_before_data", Fault::range_size_before_data},
      {"range_size_not_reloaded", Fault::range_size_not_reloaded},
      {"range_clean_data_survive", Fault::range_clean_data_survive},
      {"range_times_not_logged", Fault::range_times_not_logged},
      {"quota_balance_in_own_record", Fault::quota_balance_in_own_record},
      {"quota_growth_travels", Fault::quota_growth_travels},
      {"quota_reservations_returned", Fault::quota_reservations_returned},
      {"quota_ledger_not_adopted", Fault::quota_ledger_not_adopted},
      {"quota_walk_by_inode", Fault::quota_walk_by_inode},
      {"quota_unfinished_renamed", Fault::quota_unfinished_renamed},
      {"renewal_answered_from_memory", Fault::renewal_answered_from_memory},
      {"live_logs_replayed", Fault::live_logs_replayed},
      {"neighbour_expired_at_once", Fault::neighbour_expired_at_once},
      {"replay_before_fence", Fault::replay_before_fence},
      {"fence_without_barrier", Fault::fence_without_barrier},
      {"fence_probes_one_pool", Fault::fence_probes_one_pool},
      {"fence_keeps_sequence", Fault::fence_keeps_sequence},
      {"fenced_writer_reads_sequence", Fault::fenced_writer_reads_sequence},
      {"recovery_not_announced", Fault::recovery_not_announced},
      {"log_end_not_rewritten", Fault::log_end_not_rewritten},
      {"snapshot_without_freeze", Fault::snapshot_without_freeze},
      {"pool_change_without_stamp", Fault::pool_change_without_stamp},
      {"order_without_data", Fault::order_without_data},
      {"order_without_overwrites", Fault::order_without_overwrites},
      {"order_not_sealed", Fault::order_not_sealed},
      {"order_pages_before_writes", Fault::order_pages_before_writes},
      {"order_pages_not_published", Fault::order_pages_not_published},
      {"order_delegation_returned_first", Fault::order_delegation_returned_first},
      {"overwrite_before_log", Fault::overwrite_before_log},
      {"ordered_data_not_awaited", Fault::ordered_data_not_awaited},
      {"ordered_data_not_flushed", Fault::ordered_data_not_flushed},
      {"emptied_file_not_due", Fault::emptied_file_not_due},
      {"delta_before_log", Fault::delta_before_log},
      {"block_before_log", Fault::block_before_log},
      {"ordered_record_before_data", Fault::ordered_record_before_data},
      {"ordered_blocks_before_flush", Fault::ordered_blocks_before_flush},
      {"ordered_undo_after_record", Fault::ordered_undo_after_record},
      {"ordered_data_declared_early", Fault::ordered_data_declared_early},
      {"fuse_pages_under_shared_with_writer", Fault::fuse_pages_under_shared_with_writer},
      {"fuse_parked_request_blocks_revoke", Fault::fuse_parked_request_blocks_revoke},
      {"fuse_no_repeat", Fault::fuse_no_repeat},
      {"fuse_dentries_not_checked", Fault::fuse_dentries_not_checked},
      {"fuse_attributes_uncovered", Fault::fuse_attributes_uncovered},
      {"fuse_unknown_not_told_again", Fault::fuse_unknown_not_told_again},
      {"fuse_append_not_invalidated", Fault::fuse_append_not_invalidated},
      {"fuse_write_range_not_invalidated", Fault::fuse_write_range_not_invalidated},
      {"fuse_size_told_once", Fault::fuse_size_told_once},
      {"fuse_old_names_survive_revoke", Fault::fuse_old_names_survive_revoke},
      {"fuse_old_names_survive_lease", Fault::fuse_old_names_survive_lease},
      {"fuse_all_files_old", Fault::fuse_all_files_old},
      {"fuse_writers_cached", Fault::fuse_writers_cached},
      {"fuse_readers_cached", Fault::fuse_readers_cached},
      {"turns_marked", Fault::turns_marked},
  };
  current.reset();
  for (;;) {
    const std::string_view name = names.substr(0, names.find(','));
    const auto* found = std::ranges::find(all, name, [](const auto& one) { return one.first; });
    if (found == std::end(all)) return false;
    current.set(static_cast<std::size_t>(found->second));
    if (name == names) return true;
    names.remove_prefix(name.size() + 1);
  }
}

}  // namespace plumeria
