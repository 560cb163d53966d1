#!/usr/bin/env python3
"""Repeats the transactions of a deleted-rows file on a running TiDB: see deleted-rows.md.
With --revert, it returns a MySQL sink of TiCDC to the recovery point T instead: see sinks.md.

Without --shape or --revert, it only counts the transactions of each shape. It reads the password
from MYSQL_PWD or ~/.my.cnf. It exits with status 1 if a selected transaction was not entered, or
if it cannot revert the sink.
"""
import argparse
import collections
import decimal
import hashlib
import json
import os
import struct
import sys

NUMBERS = {"tinyint", "smallint", "mediumint", "int", "bigint", "decimal", "year"}
# This table has each transaction that was entered, so that a second run repeats none.
JOURNAL = "tikv_repair.reentered"
# This table of a sink has each file that was reverted. A second run would overwrite newer rows.
REVERTED = "tikv_repair.reverted"
# TiCDC does not replicate these databases: those of a sink have its own rows.
NOT_REPLICATED = ("mysql.", "sys.", "tidb_cdc.")
# The doubts of internal/repair/deletedrows/doubts.go.
DOUBTS = {
    "other-loss": "the repair may have lost commits that the file does not have",
    "other-stores": "the file has the rows of only one store",
    "unlisted-versions": "a store had versions that could not be saved",
    "maybe-collected": "GC may have deleted the rows of T",
    "replicas-differ": "the replicas had different rows",
}
# A statement of --revert has at most so many rows, and is full at so many characters.
BATCH_ROWS, BATCH_SIZE = 200, 100_000
NO_SUCH_DATABASE, NO_SUCH_TABLE = 1049, 1146


class Conflict(Exception):
    """The rows cannot be written as the file has them."""


def read_transactions(path):
    """Returns the lines of each transaction, in the order of the commits, without TiDB's own."""
    by_start = collections.defaultdict(list)
    with open(path, encoding="utf-8") as file:
        for line in map(json.loads, file):
            if line["key_decoded"]["kind"] == "row" and not line["table"].startswith("mysql."):
                by_start[line["transaction"]].append(line)
    return sorted(by_start.values(), key=lambda lines: int(lines[0]["commit_ts"]))


def shape_of(lines):
    """Counts the rows of a transaction by table. Returns None if rows are known to be missing."""
    if any(line.get("partial") and not line.get("only_indexes_missing") for line in lines):
        return None
    counts = collections.Counter(line["table"] for line in lines)
    return ",".join(f"{table}={n}" for table, n in sorted(counts.items()))


def quote(name):
    return "`" + name.replace("`", "``") + "`"


class Table:
    """Writes the statements for one table, as it is defined now."""

    def __init__(self, cursor, database, table, amounts=()):
        cursor.execute("SELECT column_name, data_type, column_key FROM information_schema.columns "
                       "WHERE table_schema = %s AND table_name = %s", (database, table))
        columns = cursor.fetchall()
        self.name = f"{quote(database)}.{quote(table)}"
        self.escape = cursor.connection.escape
        self.types = {column: kind for column, kind, _ in columns}
        self.key = {column for column, _, key in columns if key == "PRI"}
        self.amounts = {c for c in self.types if f"{database}.{table}.{c}" in amounts}

    def literal(self, column, value):
        if column not in self.types:
            raise Conflict(f"{self.name} has no column {column}: repeat the schema change first")
        kind = self.types[column]
        if value is None:
            return "NULL"
        if isinstance(value, dict):
            data = bytes.fromhex(value["hex"])
            return str(int.from_bytes(data, "big")) if kind == "bit" else f"x'{data.hex()}'"
        if kind in NUMBERS:  # SQL would compare a string with a number as two floats
            return format(decimal.Decimal(value), "f")
        if kind == "float":  # SQL compares it as a double, so the literal needs all those digits
            single, = struct.unpack("f", struct.pack("f", float(value)))
            return format(single, ".17e")
        if kind == "timestamp":  # MariaDB accepts no offset, and the session is in UTC
            return self.escape(value.replace("+00:00", ""))
        if kind == "json":
            return f"CAST({self.escape(value)} AS JSON)"
        return self.escape(value)

    def where(self, row, columns):
        """Selects a row only if it still has its values in these columns."""
        columns = self.key | set(columns) if self.key else row
        tests = (f"{quote(c)} <=> {self.literal(c, row[c])}" for c in columns if c in row)
        return "WHERE " + " AND ".join(tests) + " LIMIT 1"

    def statement(self, line):
        """Returns the SQL for a line, or None if the line changes nothing."""
        if "before" not in line or line["change"] == "put" and "row" not in line:
            raise Conflict(f"the file has no columns for key {line['key']}")
        before, row = line["before"], line.get("row")
        if before == row:
            return None
        if row is None:
            return f"DELETE FROM {self.name} {self.where(before, before)}"
        values = {c: self.literal(c, v) for c, v in row.items() if not before or before[c] != v}
        if before is None:
            return (f"INSERT INTO {self.name} ({', '.join(map(quote, values))}) "
                    f"VALUES ({', '.join(values.values())})")
        added = {c for c in values if c in self.amounts and None not in (before[c], row[c])}
        for c in added:
            values[c] = f"{quote(c)} + {values[c]} - {self.literal(c, before[c])}"
        # A column with ON UPDATE CURRENT_TIMESTAMP keeps its value only if it is assigned.
        assignments = ", ".join(f"{quote(c)} = {values.get(c, quote(c))}" for c in row)
        return f"UPDATE {self.name} SET {assignments} {self.where(before, values.keys() - added)}"


def enter(cursor, lines, tables):
    """Runs one transaction up to its commit. Returns False if an earlier run has entered it."""
    if not cursor.execute(f"INSERT IGNORE INTO {JOURNAL} VALUES (%s)", [lines[0]["transaction"]]):
        return False
    # Deletes come first and inserts last, so that a unique value is free before it is used again.
    for line in sorted(lines, key=lambda line: (line["change"] == "put", not line.get("before"))):
        statement = tables[line["table"]].statement(line)
        if statement and cursor.execute(statement) != 1:
            raise Conflict(f"a row of {line['table']} has changed since: key {line['key']}")
    return True


def import_pymysql():
    """Imports the driver only on demand, because counting the shapes does not need it."""
    try:
        import pymysql
    except ImportError:
        sys.exit("cannot connect: install PyMySQL, for example the package python3-pymysql")
    return pymysql


def connect(args):
    """Returns a cursor whose session writes the values of the file unchanged."""
    pymysql = import_pymysql()
    db = pymysql.connect(host=args.host or "127.0.0.1", port=args.port or 4000, user=args.user,
                         password=os.environ.get("MYSQL_PWD", ""), read_default_file="~/.my.cnf",
                         charset="utf8mb4", client_flag=pymysql.constants.CLIENT.FOUND_ROWS,
                         defer_connect=True)
    if args.host not in (None, "localhost"):
        db.unix_socket = None  # PyMySQL would prefer a socket in ~/.my.cnf, which is another server
    db.connect()
    cursor = db.cursor()
    # The file has times in UTC, and has the rows that foreign keys have cascaded to.
    cursor.execute("SET time_zone = '+00:00', foreign_key_checks = 0, "
                   "sql_mode = 'STRICT_ALL_TABLES,NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES' "
                   "/*T! , allow_auto_random_explicit_insert = 1 */")
    return cursor


def enter_all(transactions, args):
    """Enters each transaction entirely or not at all, and returns the number of conflicts."""
    pymysql, cursor = import_pymysql(), connect(args)
    db = cursor.connection
    cursor.execute("CREATE DATABASE IF NOT EXISTS tikv_repair")
    cursor.execute(f"CREATE TABLE IF NOT EXISTS {JOURNAL} (start_ts BIGINT UNSIGNED PRIMARY KEY)")
    names = {line["table"] for lines in transactions for line in lines}
    tables = {name: Table(cursor, *name.partition(".")[::2], args.amount) for name in names}
    counts = collections.Counter()
    for lines in transactions:
        try:
            outcome = "new" if enter(cursor, lines, tables) else "old"
            db.commit()
        except (Conflict, pymysql.DatabaseError) as error:
            db.rollback()
            outcome = "conflict"
            print(f"transaction {lines[0]['transaction']}: {error}", file=sys.stderr)
        counts[outcome] += 1
    print(f"{counts['new']} entered, {counts['old']} entered before, {counts['conflict']} failed")
    return counts["conflict"]


def read_complete_file(path):
    """Returns the lines of each replicated table, T, and a digest of the file. Raises a Conflict
    unless these lines are all that a sink can have beyond T."""
    tables, digest = collections.defaultdict(list), hashlib.sha256()
    count, line, reverts_ddl = 0, {}, False
    with open(path, "rb") as file:
        for count, text in enumerate(file, 1):
            digest.update(text)
            try:
                line = json.loads(text)
                key = line["key_decoded"]
            except (ValueError, KeyError, TypeError):
                raise Conflict(f"the file is incomplete: line {count} is damaged") from None
            # Each step of a DDL job raises the schema version, and stores its difference.
            reverts_ddl |= key.get("meta_key", "").startswith(("SchemaVersionKey", "Diff:"))
            if key["kind"] == "row" and not line["table"].startswith(NOT_REPLICATED):
                tables[line["table"]].append(line)
            if "keyspace_id" in key:
                raise Conflict("the file has keys of a keyspace, which may not be that of the sink")
    end = line.get("end")
    if not end:
        raise Conflict("the file may be incomplete: its last line has no field end. "
                       "It is truncated, or an older release has written it")
    if end["lines"] != count:
        raise Conflict(f"the file is incomplete or edited: it has {count} of {end['lines']} lines")
    if end.get("doubts"):
        raise Conflict("; ".join(f"{DOUBTS.get(d, 'a doubt')} ({d})" for d in end["doubts"]))
    if reverts_ddl:
        raise Conflict("the rewind has reverted DDL, which the sink may have executed")
    return tables, end["to_ts"], digest.hexdigest()


def has_table(cursor, name):
    """Asks the table itself, because information_schema hides those without a privilege."""
    try:
        cursor.execute(f"SELECT 1 FROM {name} LIMIT 0")
    except cursor.connection.DatabaseError as error:
        if error.args[0] in (NO_SUCH_DATABASE, NO_SUCH_TABLE):
            return False
        raise
    return True


def find_table(cursor, name):
    """Returns the database and the table for a name of the file, or None. Both can have dots."""
    splits = [(name[:i], name[i + 1:]) for i in range(1, len(name) - 1) if name[i] == "."]
    if not splits:
        raise Conflict(f"the file has rows of {name}, which no schema names")
    found = [split for split in splits if has_table(cursor, ".".join(map(quote, split)))]
    if len(found) > 1:
        raise Conflict(f"several tables of the sink have the name {name}")
    return found[0] if found else None


def join_batches(parts, separator):
    """Joins parts of SQL to pieces that fit into a statement. Yields each with its count."""
    batch, size = [], 0
    for part in parts:
        if len(batch) == BATCH_ROWS or batch and size + len(part) > BATCH_SIZE:
            yield separator.join(batch), len(batch)
            batch, size = [], 0
        batch.append(part)
        size += len(part)
    if batch:
        yield separator.join(batch), len(batch)


class SinkTable(Table):
    """Returns one table of a sink to T. The constructor only reads, and raises each Conflict that
    it can foresee."""

    def __init__(self, cursor, database, table, lines):
        super().__init__(cursor, database, table)
        self.cursor = cursor
        cursor.execute("SELECT engine FROM information_schema.tables WHERE table_schema = %s "
                       "AND table_name = %s AND engine IN (SELECT engine "
                       "FROM information_schema.engines WHERE transactions = 'YES')",
                       (database, table))
        if not cursor.fetchall():
            raise Conflict(f"{self.name} is a view, or its engine has no transactions")
        cursor.execute("SELECT column_name, generation_expression, extra, is_nullable "
                       "FROM information_schema.columns "
                       "WHERE table_schema = %s AND table_name = %s", (database, table))
        columns = cursor.fetchall()
        self.columns = [column for column, expression, _, _ in columns if not expression]
        unique, indexed = self.read_indexes()
        usable = {column for column, expression, _, nullable in columns
                  if not expression and nullable == "NO"}
        self.key = next((key for key in unique if usable.issuperset(key)), None)
        if not self.key:
            raise Conflict(f"cannot identify the rows of {self.name}: it has no primary key or "
                           "NOT NULL unique key without generated columns")
        self.check_time_zone({column: expression for column, expression, _, _ in columns},
                             indexed | {c for c, _, extra, _ in columns if "STORED" in extra})
        self.versions, self.rows_at_t = self.read_rows(lines)
        self.changed = len({line["key"] for line in lines})  # also rows that are new since T

    def read_indexes(self):
        """Returns the columns of each unique key, the primary key first, and all indexed ones."""
        self.cursor.execute(f"SHOW INDEX FROM {self.name}")
        unique, indexed = collections.defaultdict(list), set()
        for _, non_unique, index, _, column, *_ in self.cursor.fetchall():
            indexed.add(column)
            if not int(non_unique):
                unique[index].append(column)
        return [unique[i] for i in sorted(unique, key=lambda i: i != "PRIMARY")], indexed

    def check_time_zone(self, expressions, materialized):
        """A column such as DATE(ts) depends on the zone of the session that writes the row. That
        is UTC here, but the zone of the sink for TiCDC."""
        zoned = {column for column, kind in self.types.items() if kind == "timestamp"}
        for _ in expressions:  # a generated column can use other ones
            zoned |= {column for column, expression in expressions.items()
                      if expression and any(quote(c) in expression for c in zoned)}
        for column in sorted(zoned & materialized - set(self.columns)):
            self.cursor.execute("SELECT IF(@@global.time_zone = 'SYSTEM', @@system_time_zone, "
                                "@@global.time_zone)")
            zone, = self.cursor.fetchone()
            if zone not in ("UTC", "Etc/UTC", "+00:00"):
                raise Conflict(f"column {column} of {self.name} is generated from a TIMESTAMP, "
                               f"and the time zone of the sink is {zone}, not UTC")

    def read_rows(self, lines):
        """Returns each row that the table has had since T, and those that it had at T."""
        versions, at_t = [], {}
        for line in sorted(lines, key=lambda line: int(line["commit_ts"])):
            if "before" not in line or line["change"] == "put" and "row" not in line:
                raise Conflict(f"a row of {self.name} is unreadable, or matches no schema: "
                               f"key {line['key']}")
            at_t.setdefault(line["key"], line["before"])
            versions += filter(None, (line["before"], line.get("row")))
        for row in versions:
            different = row.keys() ^ self.columns
            if different:
                raise Conflict(f"only the file or only the sink has these columns of {self.name}: "
                               + ", ".join(sorted(different)))
        return versions, list(filter(None, at_t.values()))

    def select_by_key(self, rows):
        """Yields conditions that together select these rows, each with its number of keys."""
        tests = (" AND ".join(f"{quote(c)} = {self.literal(c, row[c])}" for c in self.key)
                 for row in rows)
        return join_batches(dict.fromkeys(tests), " OR ")

    def revert(self):
        """Writes the rows of T, and returns the number of other rows that they have displaced."""
        # The sink can have any version of a row, and a key can move from one row to another. So all
        # of them are deleted first, which also frees their unique values.
        for condition, _ in self.select_by_key(self.versions):
            self.cursor.execute(f"DELETE FROM {self.name} WHERE {condition}")
        # In a sink that is behind T, an outdated row can still hold a unique value. REPLACE removes
        # it. That row has changed between the checkpoint and T, so the changefeed writes it again.
        tuples = ("(" + ", ".join(self.literal(c, row[c]) for c in self.columns) + ")"
                  for row in self.rows_at_t)
        columns = ", ".join(map(quote, self.columns))
        displaced = 0
        for values, count in join_batches(tuples, ", "):
            statement = f"REPLACE INTO {self.name} ({columns}) VALUES {values}"
            displaced += self.cursor.execute(statement) - count
        found = 0
        for condition, _ in self.select_by_key(self.rows_at_t):
            self.cursor.execute(f"SELECT COUNT(*) FROM {self.name} WHERE {condition}")
            found += self.cursor.fetchone()[0]
        if found != len(self.rows_at_t):
            raise Conflict(f"{self.name} keeps {found} of the {len(self.rows_at_t)} rows of T: "
                           "its unique keys or their types differ from those of the cluster")
        return displaced


def revert_sink(args):
    """Returns the sink to T in one transaction, after all checks that need no write."""
    lines_by_table, to_ts, digest = read_complete_file(args.file)
    cursor, tables = connect(args), {}
    for name, lines in sorted(lines_by_table.items()):
        found = find_table(cursor, name)
        if found:
            tables[name] = SinkTable(cursor, *found, lines)
        else:
            print(f"{name}: skipped, because the sink has no such table")
    if not tables:
        print("Nothing was changed: the sink has no table of the file.")
        return
    cursor.execute("CREATE DATABASE IF NOT EXISTS tikv_repair")
    cursor.execute(f"CREATE TABLE IF NOT EXISTS {REVERTED} "
                   "(sha256 CHAR(64) PRIMARY KEY) ENGINE = InnoDB")
    cursor.connection.begin()
    if not cursor.execute(f"INSERT IGNORE INTO {REVERTED} VALUES (%s)", [digest]):
        print(f"Nothing was changed: an earlier run has reverted this file (see {REVERTED}).")
        return
    displaced = {name: table.revert() for name, table in tables.items()}
    try:
        cursor.connection.commit()
    except cursor.connection.Error as error:
        sys.exit(f"cannot tell whether the sink has committed: {error}\n"
                 "  next: run the same command again")
    for name, table in tables.items():
        print(f"{name}: rows set to T: {table.changed}" + (
            f"; outdated rows removed, for the changefeed to write again: {displaced[name]}"
            if displaced[name] > 0 else ""))
    print(f"The sink has no commit after T = {to_ts}. Resume its changefeed.")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("file")
    parser.add_argument("--shape", action="append", default=[],
                        help="enter the transactions of this shape; can be repeated")
    parser.add_argument("--amount", action="append", default=[], metavar="DB.TABLE.COLUMN",
                        help="add the difference to this column; can be repeated")
    parser.add_argument("--revert", action="store_true",
                        help="return the sink of a paused changefeed to T")
    parser.add_argument("--host", help="default without --revert: 127.0.0.1")
    parser.add_argument("--port", type=int, help="default without --revert: 4000")
    parser.add_argument("--user", default="root")
    args = parser.parse_args()
    if args.revert:
        # The default address is that of the repaired cluster, which may have newer rows.
        if args.shape or args.amount or not (args.host and args.port):
            parser.error("--revert needs --host and --port, and takes no --shape or --amount")
        try:
            return revert_sink(args)
        except (Conflict, OSError, import_pymysql().Error) as error:
            sys.exit(f"cannot return the sink to T: {error}\n  next: no row was changed. "
                     "Correct the cause, or copy and reload the sink: see sinks.md")
    transactions = read_transactions(args.file)
    shapes = collections.Counter(map(shape_of, transactions))
    for shape, n in shapes.most_common():
        print(f"{n:7}  {shape or 'known to be partial'}")
    for shape in set(args.shape) - set(shapes):
        parser.error(f"no transaction has the shape {shape}")
    columns = {f"{line['table']}.{column}" for lines in transactions for line in lines
               for column in line.get("row") or line.get("before") or ()}
    for amount in set(args.amount) - columns:
        parser.error(f"no row has the column {amount}")
    selected = [lines for lines in transactions if shape_of(lines) in args.shape]
    if selected and enter_all(selected, args):
        sys.exit(1)


if __name__ == "__main__":
    main()
