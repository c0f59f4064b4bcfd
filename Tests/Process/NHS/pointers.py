"""Requests about NRL pointers."""

from lib.demographics import NHS_NUMBER
from lib.pointers import (  # noqa: F401  The tests take all parts from this module.
    CARE_PLAN,
    CRISIS_PLAN,
    END_OF_LIFE_PLAN,
    NEWS2,
    OBSERVATIONS,
    OURS,
    SNOMED,
    THEIRS,
    identified,
    pointer,
    snomed,
)


def about(number, **more):
    """The parameters of a search."""
    return {"subject:identifier": f"{NHS_NUMBER}|{number}"} | more


def operations(nrl, number, target):
    """A valid request of each operation of the client's API, as a function of further headers."""
    reads = {"read": lambda headers=None: nrl.read(target, headers),
             "search": lambda headers=None: nrl.search(about(number), headers),
             "search by POST": lambda headers=None: nrl.search_by_post(about(number), headers)}
    writes = {"create": lambda headers=None: nrl.create(pointer(number), headers),
              "update": lambda headers=None: nrl.update(target, pointer(number, id=target), headers),
              "delete": lambda headers=None: nrl.delete(target, headers)}
    return reads | writes if nrl.api == "producer" else reads
