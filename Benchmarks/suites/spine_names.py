"""Names for the Spine benchmark: common British ones, a long tail of invented ones, and ways to misspell them."""
# ruff: noqa: SIM905

import itertools
import random
import re
import unicodedata
from collections.abc import Callable

# Roughly in order of frequency.
FAMILIES = """Smith Jones Williams Taylor Brown Davies Evans Wilson Thomas Johnson Roberts Robinson Thompson Wright
Walker White Edwards Hughes Green Hall Lewis Harris Clarke Patel Jackson Wood Turner Martin Cooper Hill Ward Morris Moore
Clark Lee King Baker Harrison Morgan Allen James Scott Phillips Watson Davis Parker Price Bennett Young Griffiths Mitchell
Kelly Cook Carter Richardson Bailey Collins Bell Shaw Murphy Miller Cox Richards Khan Marshall Anderson Simpson Ellis Adams
Singh Begum Wilkinson Foster Chapman Powell Webb Rogers Gray Mason Ali Hunt Hussain Campbell Matthews Owen Palmer Holmes
Mills Barnes Knight Lloyd Butler Russell Barker Fisher Stevens Jenkins Murray Dixon Harvey Ahmed Kaur O'Brien McDonald
O'Connor MacKenzie Stephenson Reid Nowak Kowalski Nguyen Chen Wong Ng Li Okafor Adeyemi Popescu Rahman Chowdhury Silva
Fernández Müller Lloyd-Jones""".split()
GIVENS = {
    "female": """Sarah Margaret Susan Elizabeth Mary Emma Patricia Helen Claire Laura Julie Karen Emily Catherine Linda
    Rebecca Jennifer Christine Sophie Charlotte Hannah Jessica Olivia Nicola Lisa Amy Rachel Jacqueline Anne Michelle Amelia
    Chloe Victoria Joanne Lucy Deborah Gillian Stephanie Isla Grace Fatima Aisha Priya Zoë Siân Niamh Agnieszka Mei
    Anne-Marie""".split(),
    "male": """David John Michael Paul James Andrew Peter Robert Christopher Mark Richard Stephen Thomas Daniel William
    Matthew Anthony Ian Jack Alan Mohammed Oliver George Simon Joshua Philip Brian Harry Benjamin Jonathan Nicholas Kevin
    Alexander Graham Samuel Joseph Stuart Neil Geoffrey Sean Lee Noah Rhys Imran Rajesh Piotr Kwame Wei José""".split()}

ONSETS = "B Bl Br C Ch Cl Cr D Dr F Fl Fr G Gl Gr H J K Kh Kn L M N P Ph Pr Qu R S Sh Sp St Sw T Th Tr V W Wh Wr Y Z"
VOWELS = "a e i o u ai ea ee oo ou"
CODAS = "b ck d dd f g l ld ll m n nd ng p r rd rn rr s sh st t th tt v x"
FAMILY_ENDINGS = """s e y er ers ey ley son ton ham man ford well wood by field ing ins ett ell worth bury cott ridge ani
ski escu ez ova ara u""".split()
GIVEN_ENDINGS = {"female": "a ia ie y een elle ina ette ita lyn".split(), "male": "o an en er us in el on as ik".split()}
DOUBLE_BARRELLED_SHARE = 0.03

KEYBOARD = ("qwertyuiop", "asdfghjkl", "zxcvbnm")
# Spellings that an English speaker may write for the same sound: a pattern and its replacement.
RESPELLINGS = [(re.compile(pattern), replacement) for pattern, replacement in (
    ("ph", "f"), ("(?<!f)f(?!f)", "ph"), ("(?<=e)ph(?=e)", "v"), ("(?<=e)v(?=e)", "ph"), ("c(?=[aoulr])", "k"),
    ("(?<!c)k(?=[aoulr])", "c"), ("ck", "k"), ("ch(?=[rl])", "k"), ("c(?=[ei])", "s"), ("qu", "kw"), ("x", "cks"),
    ("^kn", "n"), ("^wr", "r"), ("^wh", "w"), ("^kh", "k"), ("^mc", "mac"), ("^mac", "mc"), ("^geo?(?=[fr])", "je"),
    ("^j(?=[ei])", "g"), ("^g(?=ill)", "j"), ("(?<=[aeiou])s(?=[aeiou])", "z"), ("z", "s"), ("ight", "ite"),
    ("th(?=om)", "t"), ("mps", "ms"), ("dg", "j"), ("ohn", "on"), ("(?<=[^aeiou])i(?=[^aeiou])", "y"),
    ("(?<=[^aeiou])y(?=[^aeiou])", "i"), ("(?<=[^aeiou])y$", "ie"), ("ie$", "y"), ("ey$", "y"), ("ee", "ea"),
    ("ea", "ee"), ("ai", "ay"), ("oo", "u"), ("ou", "ow"), ("ew", "u"), ("son$", "sen"), ("er$", "or"), ("[ae]n$", "on"),
    ("a$", "ah"), ("ah$", "a"), (r"([bdfglmnprst])\1", r"\1"), ("(?<=[aeiou])([lmnrt])(?=[aeiou]|$)", r"\1\1"),
    ("(?<=[nkl])e$", ""), ("(?<=[nkd])$", "e"))]


def folded(text: str) -> str:
    """Without case, accents and punctuation, which searches ignore."""
    if text.isascii() and text.isalnum():
        return text.lower()
    return "".join(filter(str.isalnum, unicodedata.normalize("NFD", text))).lower()


def vocabulary(common: list[str], endings: list[str], count: int, chance: random.Random) -> list[str]:
    """`count` names that differ in their letters: the common ones, then invented ones."""
    stems = ["".join(parts) for parts in itertools.product(ONSETS.split(), VOWELS.split(), CODAS.split())]
    names = {folded(name): name for name in common}
    while len(names) < count:
        name = chance.choice(stems) + chance.choice(endings)
        if chance.random() < DOUBLE_BARRELLED_SHARE:
            name = f"{chance.choice(common)}-{name}"
        names.setdefault(folded(name), name)
    return list(names.values())


def neighbours(letter: str) -> list[str]:
    """The keys that touch this one. Each row is shifted to the right of the one above."""
    row = next(index for index, keys in enumerate(KEYBOARD) if letter in keys)
    column = KEYBOARD[row].index(letter)
    return [KEYBOARD[row + down][column + right] for down, right in ((0, -1), (0, 1), (-1, 0), (-1, 1), (1, -1), (1, 0))
            if 0 <= row + down < len(KEYBOARD) and 0 <= column + right < len(KEYBOARD[row + down])]


def mistyped(name: str, chance: random.Random) -> str | None:
    """A wrong, extra, missing or swapped letter, equally likely and at any position, including the first."""
    text = name.lower()
    at = chance.choice([index for index, letter in enumerate(text) if "a" <= letter <= "z"])
    before, letter, after = text[:at], text[at], text[at + 1:]
    slip = chance.choice(neighbours(letter))
    result = before + chance.choice([slip + after, letter + slip + after, after, after[:1] + letter + after[1:]])
    return result.title() if result != text else None


def respelled(name: str, chance: random.Random) -> str | None:
    text = name.lower()
    choices = [pattern.sub(replacement, text, 1) for pattern, replacement in RESPELLINGS if pattern.search(text)]
    return chance.choice(choices).title() if choices else None


def unchanged(name: str, _chance: random.Random) -> str | None:
    return name


Change = Callable[[str, random.Random], str | None]
# By kind: its percentage, the changes to the family and the given name, and whether the names are transposed.
MISSPELLINGS: dict[str, tuple[int, Change, Change, bool]] = {
    "typing error in the family name": (25, mistyped, unchanged, False),
    "typing error in the given name": (15, unchanged, mistyped, False),
    "typing errors in both": (10, mistyped, mistyped, False),
    "family name respelled": (15, respelled, unchanged, False),
    "given name respelled": (10, unchanged, respelled, False),
    "both respelled": (5, respelled, respelled, False),
    "family name respelled, typing error in the given name": (5, respelled, mistyped, False),
    "transposed": (10, unchanged, unchanged, True),
    "transposed, typing error in the family name": (5, mistyped, unchanged, True),
}


def misspelled(kind: str, family: str, given: str, chance: random.Random) -> tuple[str, str] | None:
    """The family and given name to search for. None if a change did not apply to these names."""
    _, change_family, change_given, is_transposed = MISSPELLINGS[kind]
    first, second = change_family(family, chance), change_given(given, chance)
    if first is None or second is None:
        return None
    return (second, first) if is_transposed else (first, second)


def initials(*names: str) -> set[str]:
    """The first Latin letter of each word, without its accent, as a Soundex code has it."""
    return set(re.findall(r"([a-z])[^ -]*", unicodedata.normalize("NFKD", " ".join(names).lower())))
