"""Visits of a web site: `SERVER | python visits.py PAGE...` counts the requests and the visitors of each page.

It reads the server's log in the common format from a pipe, so no address has to be stored. An address stays in this
process: the table only says whether a request was the first one of its visitor for that page. One operator sees the
number of requests and pages. Any two of them together could read the table.
"""

import re
import sys

import quorate.shares as qs

OTHER = "other"


@qs.program
def visits(requests):
    pages = requests["page"].categories
    asked = qs.one_hot(requests["page"], len(pages))
    return list(zip(pages, qs.sum(asked, axis=0), requests["first"] @ asked, strict=True))


def table_of(log, pages):
    seen, columns = set(), {"page": [], "first": []}
    for line in log:
        if request := re.match(r'(\S+) .*?"GET ([^ ?]+)', line):
            address, page = request[1], request[2] if request[2] in pages else OTHER
            columns["page"].append(page)
            columns["first"].append((address, page) not in seen)
            seen.add((address, page))
    return qs.table(columns, categories={"page": [*pages, OTHER]})


if __name__ == "__main__":
    for page, requests, visitors in visits.run(table_of(sys.stdin, sys.argv[1:])):
        print(f"{page}: {requests} requests, {visitors} visitors")
