// Administrative messages as the tools of Apache Pegasus read and write them, beside the tables of the product: a number
// that is wrong on one side shows.

import {
  address,
  bool,
  errorName,
  gpid,
  i32,
  i64,
  list,
  map,
  optional,
  set,
  struct,
  text,
} from "../../../src/thrift/fields.ts";

const err = [1, errorName] as const;
const hint = [2, text] as const;
const byTable = struct({ app_name: [1, text] });

const appInfo = struct({
  status: [1, i32],
  app_type: [2, text],
  app_name: [3, text],
  app_id: [4, i32],
  partition_count: [5, i32],
  envs: [6, map(text, text)],
  is_stateful: [7, bool],
  max_replica_count: [8, i32],
  expire_second: [9, i64],
  create_second: [10, i64],
  drop_second: [11, i64],
  init_partition_count: [13, i32],
});

const partition = struct({
  pid: [1, gpid],
  ballot: [2, i64],
  max_replica_count: [3, i32],
  primary: [4, address],
  secondaries: [5, list(address)],
  last_drops: [6, list(address)],
  last_committed_decree: [7, i64],
  partition_flags: [8, i32],
});

const duplicationEntry = struct({
  dupid: [1, i32],
  status: [2, i32],
  remote: [3, text],
  create_ts: [4, i64],
  progress: [5, optional(map(i32, i64))],
  fail_mode: [7, optional(i32)],
  remote_app_name: [8, optional(text)],
  remote_replica_count: [9, optional(i32)],
  mode: [10, optional(i32)],
  partition_states: [
    11,
    optional(map(i32, struct({ confirmed_decree: [1, i64], last_committed_decree: [2, i64] }))),
  ],
});

const disk = struct({
  tag: [1, text],
  full_dir: [2, text],
  disk_capacity_mb: [3, i64],
  disk_available_mb: [4, i64],
  holding_primary_replicas: [5, map(i32, set(gpid))],
  holding_secondary_replicas: [6, map(i32, set(gpid))],
});

const replica = struct({
  pid: [1, gpid],
  ballot: [2, i64],
  status: [3, i32],
  last_committed_decree: [4, i64],
  last_prepared_decree: [5, i64],
  last_durable_decree: [6, i64],
  app_type: [7, text],
  disk_tag: [8, text],
});

/** Requests and responses by the names of their messages, without what only newer tools know. */
export const SHAPES = {
  RPC_CM_QUERY_PARTITION_CONFIG_BY_INDEX: [
    struct({ app_name: [1, text], partition_indices: [2, list(i32)] }),
    struct({
      err,
      app_id: [2, i32],
      partition_count: [3, i32],
      is_stateful: [4, bool],
      partitions: [5, list(partition)],
    }),
  ],
  RPC_CM_CREATE_APP: [
    struct({
      app_name: [1, text],
      options: [
        2,
        struct({
          partition_count: [1, i32],
          replica_count: [2, i32],
          success_if_exist: [3, bool],
          app_type: [4, text],
          is_stateful: [5, bool],
          envs: [6, map(text, text)],
        }),
      ],
    }),
    struct({ err, appid: [2, i32] }),
  ],
  RPC_CM_DROP_APP: [
    struct({
      app_name: [1, text],
      options: [
        2,
        struct({ success_if_not_exist: [1, bool], reserve_seconds: [2, optional(i64)] }),
      ],
    }),
    struct({ err }),
  ],
  RPC_CM_RECALL_APP: [
    struct({ app_id: [1, i32], new_app_name: [2, text] }),
    struct({ err, info: [2, appInfo] }),
  ],
  RPC_CM_RENAME_APP: [
    struct({ old_app_name: [1, text], new_app_name: [2, text] }),
    struct({ err, hint }),
  ],
  RPC_CM_LIST_APPS: [
    struct({
      status: [1, i32],
      app_name_pattern: [2, optional(text)],
      match_type: [3, optional(i32)],
    }),
    struct({ err, infos: [2, list(appInfo)], hint: [3, optional(text)] }),
  ],
  RPC_CM_UPDATE_APP_ENV: [
    struct({
      app_name: [1, text],
      op: [2, i32],
      keys: [3, optional(list(text))],
      values: [4, optional(list(text))],
      clear_prefix: [5, optional(text)],
    }),
    struct({ err, hint }),
  ],
  RPC_CM_GET_MAX_REPLICA_COUNT: [
    byTable,
    struct({ err, max_replica_count: [2, i32], hint: [3, text] }),
  ],
  RPC_CM_SET_MAX_REPLICA_COUNT: [
    struct({ app_name: [1, text], max_replica_count: [2, i32] }),
    struct({ err, old_max_replica_count: [2, i32], hint: [3, text] }),
  ],
  RPC_CM_GET_ATOMIC_IDEMPOTENT: [
    byTable,
    struct({ err, atomic_idempotent: [2, bool], hint: [3, text] }),
  ],
  RPC_CM_SET_ATOMIC_IDEMPOTENT: [
    struct({ app_name: [1, text], atomic_idempotent: [2, bool] }),
    struct({ err, atomic_idempotent: [2, bool], hint: [3, text] }),
  ],
  RPC_CM_START_MANUAL_COMPACT: [
    struct({
      app_name: [1, text],
      trigger_time: [2, optional(i64)],
      target_level: [3, optional(i32)],
      bottommost: [4, optional(bool)],
      max_running_count: [5, optional(i32)],
    }),
    struct({ err, hint }),
  ],
  RPC_CM_QUERY_MANUAL_COMPACT_STATUS: [
    byTable,
    struct({ err, hint, progress: [3, optional(i32)] }),
  ],
  RPC_CM_ADD_DUPLICATION: [
    struct({
      app_name: [1, text],
      remote_cluster_name: [2, text],
      is_duplicating_checkpoint: [3, optional(bool)],
      remote_app_name: [4, optional(text)],
      remote_replica_count: [5, optional(i32)],
    }),
    struct({
      err,
      appid: [2, i32],
      dupid: [3, i32],
      hint: [4, optional(text)],
      remote_app_name: [5, optional(text)],
      remote_replica_count: [6, optional(i32)],
    }),
  ],
  RPC_CM_MODIFY_DUPLICATION: [
    struct({
      app_name: [1, text],
      dupid: [2, i32],
      status: [3, optional(i32)],
      fail_mode: [4, optional(i32)],
    }),
    struct({ err, appid: [2, i32] }),
  ],
  RPC_CM_QUERY_DUPLICATION: [
    byTable,
    struct({ err, appid: [3, i32], entry_list: [4, list(duplicationEntry)] }),
  ],
  RPC_CM_LIST_DUPLICATION: [
    struct({ app_name_pattern: [1, text], match_type: [2, i32] }),
    struct({
      err,
      hint_message: [2, text],
      app_states: [
        3,
        map(
          text,
          struct({
            appid: [1, i32],
            duplications: [2, map(i32, duplicationEntry)],
            app_name: [3, text],
            partition_count: [4, i32],
          }),
        ),
      ],
    }),
  ],
  RPC_CM_START_BACKUP_APP: [
    struct({ backup_provider_type: [1, text], app_id: [2, i32], backup_path: [3, optional(text)] }),
    struct({ err, hint_message: [2, text], backup_id: [3, optional(i64)] }),
  ],
  RPC_CM_QUERY_BACKUP_STATUS: [
    struct({ app_id: [1, i32], backup_id: [2, optional(i64)] }),
    struct({
      err,
      hint_message: [2, text],
      backup_items: [
        3,
        optional(list(struct({
          backup_id: [1, i64],
          app_name: [2, text],
          backup_provider_type: [3, text],
          backup_path: [4, text],
          start_time_ms: [5, i64],
          end_time_ms: [6, i64],
          is_backup_failed: [7, bool],
        }))),
      ],
    }),
  ],
  RPC_CM_ADD_BACKUP_POLICY: [
    struct({
      backup_provider_type: [1, text],
      policy_name: [2, text],
      app_ids: [3, list(i32)],
      backup_interval_seconds: [4, i64],
      backup_history_count_to_keep: [5, i32],
      start_time: [6, text],
    }),
    struct({ err, hint_message: [2, text] }),
  ],
  RPC_CM_MODIFY_BACKUP_POLICY: [
    struct({
      policy_name: [1, text],
      add_appids: [2, optional(list(i32))],
      removal_appids: [3, optional(list(i32))],
      new_backup_interval_sec: [4, optional(i64)],
      backup_history_count_to_keep: [5, optional(i32)],
      is_disable: [6, optional(bool)],
      start_time: [7, optional(text)],
      force_disable: [8, optional(bool)],
    }),
    struct({ err, hint_message: [2, text] }),
  ],
  RPC_CM_QUERY_BACKUP_POLICY: [
    struct({ policy_names: [1, list(text)], backup_info_count: [2, i32] }),
    struct({
      err,
      policys: [
        2,
        list(struct({
          policy_name: [1, text],
          backup_provider_type: [2, text],
          backup_interval_seconds: [3, text],
          app_ids: [4, set(i32)],
          backup_history_count_to_keep: [5, i32],
          start_time: [6, text],
          is_disable: [7, bool],
        })),
      ],
      backup_infos: [
        3,
        list(list(struct({
          backup_id: [1, i64],
          start_time_ms: [2, i64],
          end_time_ms: [3, i64],
          app_ids: [4, set(i32)],
        }))),
      ],
      hint_msg: [4, optional(text)],
    }),
  ],
  RPC_CM_START_BULK_LOAD: [
    struct({
      app_name: [1, text],
      cluster_name: [2, text],
      file_provider_type: [3, text],
      remote_root_path: [4, text],
      ingest_behind: [5, bool],
    }),
    struct({ err, hint_msg: [2, text] }),
  ],
  RPC_CM_CONTROL_BULK_LOAD: [
    struct({ app_name: [1, text], type: [2, i32] }),
    struct({ err, hint_msg: [2, optional(text)] }),
  ],
  RPC_CM_CLEAR_BULK_LOAD: [byTable, struct({ err, hint_msg: [2, text] })],
  RPC_CM_QUERY_BULK_LOAD_STATUS: [
    byTable,
    struct({
      err,
      app_name: [2, text],
      app_status: [3, i32],
      partitions_status: [4, list(i32)],
      max_replica_count: [5, i32],
      bulk_load_states: [
        6,
        list(map(
          address,
          struct({
            download_progress: [1, optional(i32)],
            download_status: [2, optional(errorName)],
            ingest_status: [3, optional(i32)],
            is_cleaned_up: [4, optional(bool)],
            is_paused: [5, optional(bool)],
          }),
        )),
      ],
      hint_msg: [7, optional(text)],
      is_bulk_loading: [8, optional(bool)],
    }),
  ],
  RPC_CM_START_PARTITION_SPLIT: [
    struct({ app_name: [1, text], new_partition_count: [2, i32] }),
    struct({ err, hint }),
  ],
  RPC_CM_CONTROL_PARTITION_SPLIT: [
    struct({
      app_name: [1, text],
      control_type: [2, i32],
      parent_pidx: [3, i32],
      old_partition_count: [4, optional(i32)],
    }),
    struct({ err, hint: [2, optional(text)] }),
  ],
  RPC_CM_QUERY_PARTITION_SPLIT: [
    byTable,
    struct({
      err,
      new_partition_count: [2, i32],
      status: [3, map(i32, i32)],
      hint: [4, optional(text)],
    }),
  ],
  RPC_CM_LIST_NODES: [
    struct({ status: [1, i32] }),
    struct({ err, infos: [2, list(struct({ status: [1, i32], node: [2, address] }))] }),
  ],
  RPC_CM_CLUSTER_INFO: [
    struct({}),
    struct({ err, keys: [2, list(text)], values: [3, list(text)] }),
  ],
  RPC_CM_CONTROL_META: [struct({ level: [1, i32] }), struct({ err, old_level: [2, i32] })],
  RPC_CM_PROPOSE_BALANCER: [
    struct({
      gpid: [1, gpid],
      action_list: [2, list(struct({ target: [1, address], node: [2, address], type: [3, i32] }))],
      force: [3, optional(bool)],
    }),
    struct({ err }),
  ],
  RPC_CM_DDD_DIAGNOSE: [
    struct({ pid: [1, gpid] }),
    struct({
      err,
      partitions: [
        2,
        list(struct({
          config: [1, partition],
          dropped: [2, list(struct({ node: [1, address], is_alive: [3, bool], ballot: [5, i64] }))],
          reason: [3, text],
        })),
      ],
    }),
  ],
  RPC_CM_START_RECOVERY: [
    struct({
      recovery_set: [1, list(address)],
      skip_bad_nodes: [2, bool],
      skip_lost_partitions: [3, bool],
    }),
    struct({ err, hint }),
  ],
  RPC_QUERY_DISK_INFO: [
    struct({ node: [1, address], app_name: [2, text] }),
    struct({
      err,
      total_capacity_mb: [2, i64],
      total_available_mb: [3, i64],
      disk_infos: [4, list(disk)],
    }),
  ],
  RPC_REPLICA_DISK_MIGRATE: [
    struct({ pid: [1, gpid], origin_disk: [2, text], target_disk: [3, text] }),
    struct({ err, hint: [2, optional(text)] }),
  ],
  RPC_DETECT_HOTKEY: [
    struct({ type: [1, i32], action: [2, i32], pid: [3, gpid] }),
    struct({ err, err_hint: [2, optional(text)], hotkey_result: [3, optional(text)] }),
  ],
  RPC_ADD_NEW_DISK: [
    struct({ disk_str: [1, text] }),
    struct({ err, err_hint: [2, optional(text)] }),
  ],
  RPC_QUERY_REPLICA_INFO: [
    struct({ node: [1, address] }),
    struct({ err, replicas: [2, list(replica)] }),
  ],
  RPC_QUERY_APP_INFO: [
    struct({ meta_server: [1, address] }),
    struct({ err, apps: [2, list(appInfo)] }),
  ],
} as const;
