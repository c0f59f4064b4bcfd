"""Prepared statements through PostgreSQL's own client library. `psql` would make the server parse each call."""

import ctypes
import functools
from ctypes import c_char_p, c_int, c_void_p
from typing import Any

from lib.cluster import HOST, ClusterError

from .postgresql import PostgreSQL

COMMAND_OK, TUPLES_OK = 1, 2
# The result's type, and then the parameters'.
SIGNATURES: dict[str, list[Any]] = {
    "PQconnectdb": [c_void_p, c_char_p], "PQfinish": [None, c_void_p], "PQerrorMessage": [c_char_p, c_void_p],
    "PQprepare": [c_void_p, c_void_p, c_char_p, c_char_p, c_int, c_void_p],
    "PQexecPrepared": [c_void_p, c_void_p, c_char_p, c_int, c_void_p, c_void_p, c_void_p, c_int],
    "PQresultStatus": [c_int, c_void_p], "PQntuples": [c_int, c_void_p], "PQgetvalue": [c_char_p, c_void_p, c_int, c_int],
    "PQclear": [None, c_void_p]}


@functools.cache
def library() -> ctypes.CDLL:
    loaded = ctypes.CDLL("libpq.so.5")
    for name, types in SIGNATURES.items():
        function = getattr(loaded, name)
        function.restype, *function.argtypes = types
    return loaded


class Session:
    """For one thread at a time."""

    def __init__(self, database: PostgreSQL, statements: dict[str, str]) -> None:
        self.connection = library().PQconnectdb(
            f"hostaddr={HOST} port={database.port} user=bench password={database.password} dbname=postgres client_encoding=UTF8".encode())
        for name, text in statements.items():
            self._rows(name, library().PQprepare(self.connection, name.encode(), text.encode(), 0, None))

    def execute(self, name: str, parameters: list[bytes]) -> list[bytes]:
        """The first column of each row."""
        values = (c_char_p * len(parameters))(*parameters)
        return self._rows(name, library().PQexecPrepared(self.connection, name.encode(), len(parameters), values, None, None, 0))

    def _rows(self, name: str, result: int | None) -> list[bytes]:
        try:
            if library().PQresultStatus(result) not in (COMMAND_OK, TUPLES_OK):
                raise ClusterError(f"PostgreSQL, {name}: {library().PQerrorMessage(self.connection).decode().strip()}")
            return [library().PQgetvalue(result, row, 0) for row in range(library().PQntuples(result))]
        finally:
            library().PQclear(result)

    def close(self) -> None:
        library().PQfinish(self.connection)
