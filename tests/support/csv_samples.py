"""Texts and items that are hard to write as CSV."""

from dynamo.values import Item

TEXTS = (
    *("=1+1", "+1", "-1", "@a", "\t=a", "\r=a", "a\n=b", '=HYPERLINK("a","b")', "a,=b", "a;=b", "a\t=b", "a|b"),
    *("", " ", " a ", "\r\n", "\x00", "\x1a", "\x1c", "\x7f", "\x85", "\xa0", "\u2028", "\ufeff", "Müller 😀", "😀"),
    *("'", "''", "'+1", '"', "007", "1.200", "1e5", "1\n", "٣", "true", "FALSE", "null", "{", '{"N":"1"}', "[]"),
    *("pk", "Total", "sep=", "(trizone)", " (trizone)", "total", "1,5", "$3", "(3)", "2027-01-09"),
)
ITEMS: list[Item] = [
    *({"pk": {"S": text or "empty"}, f"{text}!": {"S": text}} for text in TEXTS),
    {"pk": {"S": "numbers"}, "n": {"N": f"-0.{'1234567890' * 3}12345678"}, "ns": {"NS": ["1", "9" * 38]}},
    {"pk": {"S": "others"}, "b": {"B": "+w=="}, "t": {"BOOL": True}, "z": {"NULL": True}, "l": {"L": [{"S": '"'}]}},
    {"pk": {"S": "mixed"}, "n": {"S": "1"}, "b": {"B": ""}, "t": {"BOOL": False}, "z": {"N": "1.125"}},
    {
        "pk": {"S": "names"},
        "constructor": {"S": "a"},
        "__proto__": {"M": {"é": {"N": "1"}}},
        "😀": {"N": "1"},
        "\uffee": {"N": "2"},
    },
]
