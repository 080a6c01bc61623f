"""Bookings in an embedded SQLite database: seats.py FOLDER SYNCHRONOUS."""

import sqlite3
import sys

from ordeal_client import Client, serve

sql = sqlite3.connect(f"{sys.argv[1]}/seats.db", isolation_level=None)
sql.execute("PRAGMA journal_mode = WAL")
sql.execute(f"PRAGMA synchronous = {sys.argv[2]}")
sql.execute("CREATE TABLE IF NOT EXISTS seats (show TEXT, guest TEXT)")


class Seats(Client):
    def ready(self):
        return True

    def guests(self, show, _):
        return sorted(guest for (guest,) in sql.execute("SELECT guest FROM seats WHERE show = ?", [show]))

    def book(self, show, guest):
        return len(self.guests(show, None)) < 3 and bool(sql.execute("INSERT INTO seats VALUES (?, ?)", [show, guest]))


serve(Seats())
