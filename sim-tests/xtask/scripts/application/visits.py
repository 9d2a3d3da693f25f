#!/usr/bin/python3
"""Counts visits in the database: GET / answers with the number of the visit, GET /healthz says that it works."""

import os
import signal
import socket
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psycopg2

WAIT_S = 2


def database():
    """A connection to the server that the environment names."""
    return psycopg2.connect(
        host=os.environ["DATABASE_HOST"],
        password=os.environ["DATABASE_PASSWORD"],
        user="postgres",
        dbname="postgres",
        connect_timeout=WAIT_S,
        options=f"-c statement_timeout={WAIT_S}s",
    )


class Visits(BaseHTTPRequestHandler):
    def do_GET(self):
        try:
            connection = database()
            try:
                with connection, connection.cursor() as cursor:
                    if self.path == "/healthz":
                        cursor.execute("SELECT 1")
                        self.answer(200, "ok\n")
                        return
                    cursor.execute("INSERT INTO visits (who) VALUES (%s) RETURNING id", [self.client_address[0]])
                    visit = cursor.fetchone()[0]
                self.answer(200, f"visit {visit}, counted by {socket.gethostname()}\n")
            finally:
                connection.close()
        except psycopg2.Error as error:
            self.answer(503, f"the database does not answer: {error}\n")

    def answer(self, code, text):
        body = text.encode()
        self.send_response(code)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, text, *arguments):
        if self.path != "/healthz":
            print(text % arguments, flush=True)


def prepare():
    """Makes the table once the database answers."""
    while True:
        try:
            connection = database()
            with connection, connection.cursor() as cursor:
                cursor.execute("SELECT pg_advisory_xact_lock(1)")
                cursor.execute("CREATE TABLE IF NOT EXISTS visits (id bigserial PRIMARY KEY, who text)")
            connection.close()
            return
        except psycopg2.Error as error:
            print(f"waiting for the database: {error}", flush=True)
            time.sleep(1)


# The first process of a container does not end by itself when it is asked to.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
prepare()
ThreadingHTTPServer(("", 8080), Visits).serve_forever()
