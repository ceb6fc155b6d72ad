"""What operators do to the connectors, to their topics, and to both databases. steps.py says what a step is."""

from .steps import rows, some, step


@step(2, migrates=False)
def signal(life, rng, table):
    return f"""INSERT INTO signals VALUES (gen_random_uuid(), 'execute-snapshot', '{{"data-collections": ["public.{table}.*"]}}')""" if life.is_read(table) else None


@step(9, needs_key=False, migrates=False)
def hold(life, rng, _):
    life.aim(rng.choice(["source", "source", "source", "sink", "lake"]), rng.choice(["pause", "stop", "resume", "resume"]))


@step(2, needs_key=False, migrates=False)
def end_sessions(life, rng, _):
    life.may_copy_again("its snapshot is interrupted")
    return "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'ottla-connect'"


@step(1, dark=True)
def damage_slot(life, rng, table):
    life.aim("source", "stop")
    life.await_free_slot()
    slot = f"'ottla_{life.name}'"
    drop, make = f"SELECT pg_drop_replication_slot({slot})", f"SELECT pg_replication_slot_advance({slot}, pg_current_wal_lsn())"
    return [rows(rng, table), rng.choice([drop, make])]


@step(1, dark=True)
def delete_topic(life, rng, table):
    life.on_topic("delete", table, "--yes")


@step(2, needs_key=False, migrates=False)
def stop_for_long(life, rng, table):
    """Retention deletes records before the sink resumes."""
    life.aim("sink", "stop")
    life.expiring.add(table.name)
    return [rows(rng, table, share=1 if table.is_partitioned else None), f"DELETE FROM {table} WHERE {some(rng, table)}"]


@step(1, needs_key=False, migrates=False)
def expire_records(life, rng, table):
    life.expire(table.name)


@step(2, needs_key=False, migrates=False)
def lose_target(life, rng, table):
    name = rng.choice([it for it in life.leaves(table) if life.is_shown(it)] or [table])
    life.on_target(f"TRUNCATE {name}" if life.has_own_target else f"{rng.choice(['DROP TABLE', 'TRUNCATE'])} {name}")


@step(4, needs_key=False, migrates=False)
def restore_target(life, rng, _):
    """The first time, it takes the backup."""
    if not (backup := life.backups.get("target")):
        return life.back_up("target", "copy", "-n", life.name)
    with life.stopped("sink"):
        life.server.sql("copy", f"SET client_min_messages = error; DROP SCHEMA {life.name} CASCADE;\n{backup}")
        life.log.append("-- restore the target")
    return None


@step(3, needs_key=False, migrates=False)
def restore_source(life, rng, _):
    """The first time, it takes the backup. The operator then resets the source's offsets, as the manual says."""
    if not life.truncates:
        return None
    if not (backup := life.backups.get("source")):
        return life.back_up("source", life.name)
    life.end_lake()
    with life.stopped("source"):
        life.sql.close()
        life.slow.close()
        life.drop_database()
        life.copy(f"CREATE DATABASE {life.name} STRATEGY file_copy")
        life.server.sql(life.name, backup)
        life.reset_offsets("source")
        life.log.append("-- restore the source, and delete its offsets")
    return None
