#!/usr/bin/env python3
"""PostgreSQL dies under load together with its mount, and is started again on another mount."""
import subprocess

import harness
from harness import postgresql

CLIENTS = 3
FAILOVERS = 10 if harness.LONG else 2
# With so few buffers the server keeps writing and reading the files of its tables.
SETTINGS = ("shared_buffers=512kB",)
SCHEMA = f"""
    create extension amcheck;
    create table entries (id bigserial primary key, client int, body text);
    create table counts (client int primary key, entries bigint);
    insert into counts select generate_series(0, {CLIENTS - 1}), 0"""
TABLE_FILES = "select pg_relation_filepath(name) from unnest('{entries,counts}'::text[]) as name"
# Each transaction prints its row's ID once it is committed. The checkpoints make recovery depend
# on the fsyncs of the tables, and not only on those of the log.
LOAD = r"""
    select case when n % 70 = 0 then 'checkpoint' else $$
        with counted as (update counts set entries = entries + 1 where client = {client})
        insert into entries (client, body) values ({client}, repeat('x', 1500)) returning id $$ end
    from generate_series(1, 100000) as n \gexec
"""


class Client:
    """Commits one transaction after the other, until the server is gone."""

    def __init__(self, world, database, number):
        self.output = database.sockets / f"committed-{number}"
        script = database.sockets / f"load-{number}"
        script.write_text(LOAD.format(client=number))
        with open(self.output, "wb") as output:
            self.popen = subprocess.Popen(database.psql("-f", script), stdin=subprocess.DEVNULL,
                                          stdout=output, stderr=subprocess.DEVNULL)
        world.cleanups.append(self.popen.kill)

    def committed(self):
        return self.output.read_text().split()


class Failover(harness.Case):
    seconds = 200 + 100 * FAILOVERS

    def kill_under_load(self, database, mount, commits):
        """Returns the IDs of the rows whose commits the clients have seen."""
        clients = [Client(self.world, database, number) for number in range(CLIENTS)]

        def has_enough():
            self.assertEqual([client.popen.poll() for client in clients], [None] * CLIENTS,
                             database.messages())
            return all(len(client.committed()) >= commits for client in clients)

        self.eventually(has_enough, 90, f"each client has committed {commits} rows")
        mount.kill()
        database.kill()
        mount.detach()
        for client in clients:
            client.popen.wait(30)
        return {row for client in clients for row in client.committed()}

    def check(self, database, committed):
        self.assertIn("automatic recovery in progress", database.messages())
        self.assertEqual(committed - set(database.query("select id from entries")), set())
        self.assertEqual(
            database.query("select client, entries from counts order by client"),
            database.query("select client, count(*) from entries where body = repeat('x', 1500) "
                           "group by client order by client"))
        database.query("select bt_index_parent_check('entries_pkey', heapallindexed => true)")

    def test_every_committed_row_is_there(self):
        random = harness.seeded()
        server, active, standby = self.world.served_pair(lease=harness.short_lease(4))
        postgresql.initdb(self.world, active / "data")
        database = postgresql.Server(self.world, active / "data", *SETTINGS)
        database.query(SCHEMA)
        committed = set()
        for failover in range(FAILOVERS):
            # What the standby has cached from before must not be used afterwards.
            for path in ("global/pg_control", *database.query(TABLE_FILES)):
                (standby / "data" / path).read_bytes()
            committed |= self.kill_under_load(database, active, random.randrange(100, 200))
            database = postgresql.Server(self.world, standby / "data", *SETTINGS)
            self.check(database, committed)
            active, standby = standby, self.world.mount(server, f"standby-{failover}")
        print(f"figure: {len(committed)} committed rows survived {FAILOVERS} failovers")
        database.stop()
        postgresql.run_tool("pg_checksums", "--check", standby / "data")
        for mount in (active, standby):
            mount.umount()
        server.stop()
        self.world.fsck(server.store)


if __name__ == "__main__":
    harness.main()
