"""Runs the application's statements, and notes each that the source has refused or held up."""

import contextlib
import re
import threading
import time

from database import Postgres, Session

# A session of the source that holds a lock while it computes is only slow because the machine is. One that waits for its
# client or for another lock could hold it for any time.
BLOCKERS = """SELECT format('%s in the state "%s" with %s', holder.backend_type, holder.state, left(holder.query, 200))
    FROM pg_locks waiting JOIN pg_stat_activity waiter USING (pid), pg_stat_activity holder
    WHERE waiter.datname = '{}' AND waiter.application_name = 'psql' AND waiting.waitstart < clock_timestamp() - interval '1 s'
    AND holder.pid = ANY (pg_blocking_pids(waiting.pid)) AND holder.application_name = 'ottla-connect' AND holder.wait_event_type IN ('Client', 'Lock')"""


class Watch:
    """Looks for the blockers of each statement that has run for a second."""

    def __init__(self, server: Postgres) -> None:
        self.session = Session(server, "postgres")
        self.running: dict[Application, tuple[str, float]] = {}
        self.closed = threading.Event()
        self.thread = threading.Thread(target=self.look, daemon=True)
        self.thread.start()

    def look(self) -> None:
        while not self.closed.wait(0.25):
            for application, (sql, start) in self.running.copy().items():
                with contextlib.suppress(OSError, RuntimeError):
                    if time.monotonic() - start > 1 and (blockers := self.session(BLOCKERS.format(application.database))):
                        application.note(f"{sql} has waited over a second for the source's {blockers[0]}")

    def close(self) -> None:
        self.closed.set()
        self.thread.join()
        self.session.close()


class Application:
    def __init__(self, session: Session, database: str, watch: Watch) -> None:
        self.session, self.database, self.watch = session, database, watch
        self.harms: list[str] = []
        # Whether the users themselves have published a table without an identity, or could have.
        self.may_be_refused = False

    def run(self, sql: str) -> bool:
        """Returns whether PostgreSQL has accepted the statements."""
        self.watch.running[self] = sql, time.monotonic()
        try:
            self.session(sql)
        except RuntimeError as error:
            is_refused = re.search("cannot (update|delete from) table", str(error)) and not self.may_be_refused
            if is_refused or "deadlock detected" in str(error):
                self.note(f"{sql} is refused: {error}")
            return False
        finally:
            del self.watch.running[self]
        return True

    def note(self, harm: str) -> None:
        if harm not in self.harms:
            self.harms.append(harm)
