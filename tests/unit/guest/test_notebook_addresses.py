"""The HTML of a notebook does not depend on where its objects lie in memory."""

import itertools

from quorate.guest.starter import ipython_outputs


def show_table(monkeypatch, address):
    monkeypatch.setattr(ipython_outputs, "_serial_numbers", itertools.count(1))
    monkeypatch.setattr(ipython_outputs, "_renumbered", {})
    html = f'<style>#table{address} {{}}</style><table id="table{address}"><td id="d20240101120000">35184372088832'
    outputs = ({"text/html": html}, {"text/html": html}, {"application/javascript": f"sort('#table{address}')"})
    return [text for forms in outputs for text in ipython_outputs.content_of(forms, None)["data"].values()]


def test_an_address_in_the_id_of_an_element_becomes_a_serial_number_and_data_stays(monkeypatch):
    first, second, script = show_table(monkeypatch, 35184488416400)
    assert [first, second, script] == show_table(monkeypatch, 35184492774736)
    assert first.count("table00000000000001") == second.count("table00000000000002") == 2
    assert script == "sort('#table00000000000002')"
    assert first.endswith('<td id="d20240101120000">35184372088832')
