#!/usr/bin/env python3
"""Tests the sinks, the Avro converter, the values of PostgreSQL's types, and the guide from PostgreSQL to Parquet.

  sinks.py [--sample] [WORD...]     --sample leaves out kills, a full disk and long waits; words choose tests by their names
"""

import signal
import subprocess
import sys
from functools import partial

import avro
import copies
import guide
import http_sink
import object_sink
import positions
import postgres_sink
import values
from database import Postgres
from support import Broker, Results, Worker, free_port


def main() -> int:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    is_sample, words = "--sample" in sys.argv, [it for it in sys.argv[1:] if it != "--sample"]
    part, registry = "connect-sinks-sample" if is_sample else "connect-sinks", f"127.0.0.1:{free_port()}"
    results = Results(part)
    with Broker(part, [f"ottla.schemas.listener={registry}"]) as broker, Postgres() as server:
        worker = Worker(broker, "--allow-host", "127.0.0.1").start()
        with_worker = [
            object_sink.an_object_sink_reaches_only_what_is_allowed,
            object_sink.names_from_records_stay_in_the_folder,
            object_sink.each_cloud_gets_its_own_credentials,
            object_sink.the_file_of_confluents_sink_gives_its_folders_and_formats,
            object_sink.the_types_of_postgres_become_those_of_parquet,
            http_sink.an_http_sink_reaches_only_what_is_allowed,
            http_sink.values_stay_data_in_urls_and_headers,
            http_sink.only_the_bad_records_of_a_batch_become_dead_letters,
            http_sink.a_redirect_or_a_refused_login_fails_the_task,
            http_sink.a_target_that_is_down_gets_each_record_later,
            *positions.STORIES,
            *([] if is_sample else [*positions.SLOW_STORIES, http_sink.a_tombstone_needs_a_decision]),
        ]
        faults = [
            object_sink.a_full_disk_is_tried_again_and_keeps_no_remains,
            http_sink.a_killed_worker_repeats_requests_with_their_keys,
            object_sink.each_offset_is_in_one_file_after_kills,
        ]
        tests = [partial(it, broker, worker) for it in with_worker]
        tests.append(partial(avro.avro_is_written_and_read_with_the_registry, broker, worker, registry))
        for module in postgres_sink, copies:
            tests += [partial(it, server, broker, worker) for it in module.STORIES + ([] if is_sample else module.SLOW_STORIES)]
        tests.append(partial(values.every_value_arrives, broker, worker, registry, is_sample=is_sample))
        tests += [partial(it, broker) for it in [guide.the_guide_leads_from_a_table_to_parquet_files, *([] if is_sample else faults)]]
        for test in [it for it in tests if all(word in it.func.__name__ for word in words)]:
            name = test.func.__name__.replace("_", " ")
            try:
                results.ok(name, test() or "")
            except (AssertionError, ValueError, OSError, RuntimeError, subprocess.SubprocessError) as error:
                results.fail(name, f"line {error.__traceback__.tb_next.tb_lineno}: {error!r} {getattr(error, 'stderr', '')}")
    return results.close()


if __name__ == "__main__":
    sys.exit(main())
