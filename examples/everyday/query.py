"""Answers a query over a SQLite file.

quorate run query.py                     # makes shop.db if there is none
quorate run query.py "select count(*) from orders" --file shop.db
"""

import csv
import random
import sqlite3
import sys
from contextlib import closing
from pathlib import Path

BEST_TOWNS = """
    select town, count(*) as orders, sum(cents) / 100.0 as total, rank() over (order by sum(cents) desc) as place
    from orders join customers on customers.id = customer group by town order by place
"""


def fill(shop):
    draw, towns = random.Random(1), ["Accra", "Bergen", "Cusco", "Delft"]
    shop.execute("create table customers (id integer primary key, town text)")
    shop.execute("create table orders (customer integer references customers, cents integer)")
    shop.executemany("insert into customers values (?, ?)", [(key, draw.choice(towns)) for key in range(200)])
    orders = [(draw.randrange(200), draw.randrange(100, 9000)) for _ in range(5000)]
    shop.executemany("insert into orders values (?, ?)", orders)


is_new = not Path("shop.db").exists()
with closing(sqlite3.connect("shop.db")) as shop, shop:
    if is_new:
        fill(shop)
    rows = shop.execute(sys.argv[1] if sys.argv[1:] else BEST_TOWNS)
    csv.writer(sys.stdout, lineterminator="\n").writerows([[column[0] for column in rows.description or ()], *rows])
