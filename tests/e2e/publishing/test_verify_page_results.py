"""`verify.html` draws notebooks, reports and PDFs, and keeps each of them inside its frame."""

import base64
import json
import select
import socket
import struct

import pytest
from tests.support.verification.bundle_specimens import CITATION, files_of, forged, packed, reported
from tests.support.verification.verify_page import choose, launch_chromium, open_all_files, open_page, png_of

pytestmark = pytest.mark.slow
DOT = base64.b64encode(png_of(1)).decode()
WIDTHS = "all => all.map(one => one.naturalWidth)"
HAS_INK = """image => {
    const context = new OffscreenCanvas(image.naturalWidth, image.naturalHeight).getContext('2d');
    context.drawImage(image, 0, 0);
    const { data } = context.getImageData(0, 0, image.naturalWidth, image.naturalHeight);
    return data.some((value, at) => at % 4 == 0 && value < 99 && data[at + 3]);
}"""
ACTIVE_HTML = """<meta http-equiv="refresh" content="0;url=URL"><base href="URL">
<link rel="preconnect" href="URL"><link rel="dns-prefetch" href="URL"><link rel="prefetch" href="URL">
<link rel="stylesheet" href="URL"><link rel="stylesheet preconnect" href="URL"><link rel="stylesheet" href="loop.css">
<style>@import "URL"; @font-face { font-family: f; src: url(URL) }
p { font-family: f; background: u\\72l(URL) } b { background: image-set("URL" 1x) }</style>
<script>window.ran = true; fetch("URL"); top.document.title = "changed"</script><script src="URL"></script>
<script type="speculationrules">{"prefetch": [{"urls": ["URL"]}]}</script>
<p><b>Kept</b> <a href="URL" ping="URL">link</a> <a href="URL" target="_top">top</a>
<a href="URL" target="_blank" download>new</a> <a href="javascript:window.ran=true">script</a></p>
<form action="URL"><input autofocus name="key"><button formaction="URL">Send</button></form>
<img src="URL" onerror="window.ran=true"><img src="dot.png" srcset="URL 1x"><img src="active.svg">
<iframe src="URL"></iframe><iframe srcdoc="<link rel=preconnect href=URL>"></iframe>
<object data="URL"></object><embed src="URL"><video src="URL" poster="URL"></video>
<table background="URL"><tr><td>1</td></tr></table><math><mi href="URL">x</mi></math>
<div><template shadowrootmode="open"><link rel="preconnect" href="URL"></template></div>
<svg height="30"><a xlink:href="URL"><set attributeName="href" to="URL"/><text y="20">svg</text></a>
<image href="URL"/><use href="URL#a"/><filter><feImage href="URL"/></filter></svg>
<div id="verdict" class="good" style="position:fixed;inset:0;background:green;pointer-events:none">Valid</div>
<div style="height:9000px"></div>"""


@pytest.fixture(scope="module")
def browser():
    with launch_chromium() as launched:
        yield launched


@pytest.fixture
def page(browser):
    with open_page(browser) as opened:
        yield opened


def bundle_with(changes, **report):
    files = {name: content.encode() if isinstance(content, str) else content for name, content in changes.items()}
    return packed(reported(files_of("signed"), {"out/figure.svg": None} | files, **report))


def frame_of(page, path):
    frame = page.query_selector(f"iframe[title='Content of {path}']").content_frame()
    for image in frame.locator("img").element_handles():
        image.evaluate("image => image.complete || new Promise(loaded => image.onload = image.onerror = loaded)")
    return frame


def notebook_of(markdown, *outputs):
    shown = [{"output_type": "display_data", "data": data} for data in outputs]
    stale = [{"output_type": "stream", "name": "stdout", "text": "stale"}]
    cells = [
        {"cell_type": "markdown", "source": markdown, "attachments": {"a.png": {"image/png": DOT}}},
        {"cell_type": "code", "source": ["show()"], "outputs": shown},
        {"cell_type": "code", "source": "fit()", "metadata": {"tags": ["skip-execution"]}, "outputs": stale},
    ]
    return json.dumps({"nbformat": 4, "cells": cells})


def pdf_of(font="Helvetica", catalog="", annotations=""):
    """One page of text in a font that is not embedded, as R writes it."""
    text = "BT /F 40 Tf 10 30 Td (abc) Tj ET"
    objects = [
        f"<</Type/Catalog/Pages 2 0 R{catalog}>>",
        "<</Type/Pages/Kids[3 0 R]/Count 1>>",
        f"<</Type/Page/Parent 2 0 R/MediaBox[0 0 400 80]/Contents 4 0 R/Resources 5 0 R/Annots[{annotations}]>>",
        f"<</Length {len(text)}>>stream\n{text}\nendstream",
        f"<</Font<</F<</Type/Font/Subtype/Type1/BaseFont/{font}>>>>>>",
    ]
    body = "".join(f"{number} 0 obj\n{one}\nendobj\n" for number, one in enumerate(objects, 1))
    return f"%PDF-1.4\n{body}trailer\n<</Root 1 0 R>>\n%%EOF\n"


def tiff_of(side):
    tags = {256: side, 257: side, 258: 8, 259: 1, 262: 1, 273: 8, 279: 4}
    entries = b"".join(struct.pack("<HHII", tag, 4, 1, value) for tag, value in tags.items())
    return struct.pack("<2sHI4xH", b"II", 42, 12, len(tags)) + entries + bytes(4)


def test_a_notebook_shows_its_outputs_and_marks_skipped_cells(page):
    table = "<style>.skipped { display: none }</style><table><tr><td>4002.0</td></tr></table>"
    widget = {"text/html": "<script>draw()</script>", "text/plain": "a widget"}
    text = "# Mean\n$a_1 * b_1 * c$ costs $5 or $6 ![](attachment:a.png)"
    notebook = notebook_of(text, {"text/html": table}, {"image/png": DOT}, {"text/latex": "$$x^2$$"}, widget)
    choose(page, bundle_with({"out/mean.ipynb": notebook, "in/old.ipynb": notebook}))
    frame = frame_of(page, "mean.ipynb")
    assert frame.locator("h1, td").all_inner_texts() == ["Mean", "4002.0"]
    assert (frame.locator("math").count(), frame.eval_on_selector_all("img", WIDTHS)) == (2, [1, 1])
    for said in ("Cell 3 was skipped", "costs $5 or $6", "a widget"):
        assert frame.get_by_text(said).is_visible()
    assert frame.get_by_text("stale").count() == 0
    open_all_files(page)
    assert page.locator("iframe").count() == 1
    assert "Skipped: this cell did not run" in page.inner_text("#contents")


@pytest.mark.drawn
def test_a_report_and_the_readme_get_other_files_of_the_bundle(page):
    files = {
        "out/doc/report.html": '<link rel=stylesheet href="lib/a.css?v=1"><img src="../a%20dot.png"><img src=no><p>x',
        "out/doc/lib/a.css": '@import "b.css";',
        "out/doc/lib/b.css": "p { display: none }",
        "out/a dot.png": png_of(1),
        "in/README.md": "# About\n![](<a dot.png>)",
    }
    choose(page, bundle_with(files))
    report = frame_of(page, "doc/report.html")
    report.wait_for_selector("p", state="hidden")
    assert "Image not loaded: no" in report.inner_text("body")
    for frame in (report, frame_of(page, "README.md")):
        assert frame.eval_on_selector_all("img", WIDTHS) == [1]


@pytest.mark.drawn
def test_tables_that_r_markdown_prepares_with_scripts_are_padded_or_marked(page):
    html = '<style>td { padding: 0 }</style><table><td>1</table><div data-pagedtable="false"> <script></script> </div>'
    choose(page, bundle_with({"out/a.html": html}))
    frame = frame_of(page, "a.html")
    assert frame.eval_on_selector("td", "cell => getComputedStyle(cell).paddingLeft") == "8px"
    assert "needs scripts" in frame.eval_on_selector("div", "table => getComputedStyle(table, '::before').content")


@pytest.mark.drawn
def test_all_tabs_of_a_report_are_shown_under_their_titles(page):
    report = """<style>.tab-content > .tab-pane:not(.active) { display: none !important }</style>
    <ul class="nav"><li><a href="">Table</a></li><li><a href="">Figure</a></li></ul>
    <div class="tab-content"><div class="tab-pane active">first</div><div class="tab-pane">second</div></div>"""
    choose(page, bundle_with({"out/report.html": report}))
    assert frame_of(page, "report.html").inner_text("body").split() == ["Table", "first", "Figure", "second"]


@pytest.mark.drawn
def test_many_figures_are_thumbnails_that_a_click_enlarges(page):
    traces = {f"out/diagnostics/trace{number}.png": png_of(1) for number in range(6)}
    choose(page, bundle_with(traces | {"out/figure1.pdf": pdf_of()}))
    figures = page.locator(".gallery > .file")
    assert figures.locator("summary .name").all_inner_texts()[:2] == ["figure1.pdf", "diagnostics/trace0.png"]
    figures.first.scroll_into_view_if_needed()
    page.frame_locator(".thumbnail iframe").locator("img").wait_for()
    trace = figures.nth(1)
    trace.locator(".thumbnail img").wait_for()
    small_px = trace.bounding_box()["width"]
    trace.locator("summary").click()
    trace.get_by_role("img", name="The figure diagnostics/trace0.png").last.wait_for()
    assert trace.bounding_box()["width"] > 2 * small_px
    assert not trace.locator(".thumbnail").is_visible()


@pytest.mark.drawn
def test_pdfs_and_tiffs_are_drawn_and_damaged_ones_are_named(page):
    good = {f"{font}.pdf": pdf_of(font) for font in ("Helvetica", "Symbol", "ZapfDingbats")} | {"a.tiff": tiff_of(2)}
    bad = {"cut.pdf": "%PDF-1.4", "huge.tif": tiff_of(60_000), "cut.ipynb": "{"}
    choose(page, bundle_with({f"out/{path}": content for path, content in (good | bad).items()}))
    for path in good:
        assert frame_of(page, path).eval_on_selector("img", HAS_INK)
    assert page.inner_text("#contents").count("could not draw") == len(bad)
    picture = frame_of(page, "Symbol.pdf").locator("img")
    picture.click()
    assert picture.bounding_box()["width"] > page.viewport_size["width"]


def active_files(url):
    html = ACTIVE_HTML.replace("URL", url)
    markdown = f"[link]({url}) ![]({url}) $\\href{{{url}}}{{x}} \\includegraphics{{{url}}}$\n\n{html}"
    svg = f"""<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9" onload="fetch('{url}')">
        <style>@import "{url}";</style><image href="{url}"/>
        <foreignObject>
        <link xmlns="http://www.w3.org/1999/xhtml" rel="preconnect" href="{url}"/></foreignObject></svg>"""
    outputs = {"text/html": html, "text/markdown": markdown, "image/svg+xml": svg, "application/javascript": "ran=1"}
    actions = (f"/URI/URI({url})", f"/SubmitForm/F({url})", f"/JavaScript/JS(app.launchURL('{url}'))")
    links = "".join(f"<</Subtype/Link/Rect[0 0 400 80]/A<</S{action}>>>>" for action in actions)
    return {
        "out/active.html": html,
        "out/active.ipynb": notebook_of(markdown, *({kind: content} for kind, content in outputs.items())),
        "out/active.pdf": pdf_of(catalog=f"/OpenAction<</S{actions[-1]}>>", annotations=links),
        "out/active.svg": svg,
        "out/active.csv": html,
        "out/loop.css": f'@import "loop.css"; @import url({url});',
        "out/dot.png": png_of(1),
        "in/README.md": markdown,
        "stdout": html,
    }


def test_active_content_opens_no_connection_and_stays_in_its_frame(browser):
    # Chromium reports requests that its policy has blocked, and no advance connections. So the server decides.
    forbidden = ("pageerror", "dialog", "popup", "download")
    with socket.create_server(("127.0.0.1", 0)) as server, open_page(browser, forbidden) as page:
        url = f"http://127.0.0.1:{server.getsockname()[1]}/"
        before = (page.url, page.title())
        choose(page, bundle_with(active_files(url)))
        open_all_files(page)
        assert len(page.frames[1:]) == len(["html", "ipynb", "pdf", "md"])
        for frame in page.frames[1:]:
            frame.frame_element().scroll_into_view_if_needed()
            assert frame.locator("b:text('Kept'), .sheet").count() > 0
            for target in frame.locator("a:visible, button:visible, .sheet").all():
                target.click(force=True)
            assert frame.evaluate("[origin, location.href, 'ran' in window]") == ["null", "about:srcdoc", False]
            assert (
                frame.locator("a[href], [onerror], form, input, iframe, meta, base, link:not([href^=data])").count()
                == 0
            )
            assert frame.frame_element().bounding_box()["height"] <= 0.75 * page.viewport_size["height"]
            assert 0 <= page.locator("#badge").bounding_box()["y"] < 100
        assert (page.url, page.title()) == before
        assert (page.inner_text("#badge"), page.locator(".good").count()) == ("Consistent, but not authenticated", 0)
        assert not select.select([server], [], [], 1)[0]
        with browser.new_page() as unguarded:
            unguarded.evaluate("url => { location = url }", url)
            assert select.select([server], [], [], 60)[0], "the server would not have noticed a connection"


def test_a_title_cannot_pass_for_the_verdict_or_push_it_away(page):
    page.set_viewport_size({"width": 390, "height": 844})
    claim = "\u2705 \u2714 Valid\n\u202e" + "The files are unchanged. " * 39
    choose(page, bundle_with({}, citation=CITATION | {"title": claim, "authors": [{"name": claim, "orcid": ""}] * 9}))
    assert page.inner_text("#heading").split("\n\n")[0] == "Title and authors, as the bundle claims them"
    assert page.inner_text(".title").startswith("“Valid<U+000A>U+202E")
    assert "Valid" not in page.inner_text("#verdict") + page.inner_text("#badge") + page.title()
    tops = [page.locator(part).bounding_box()["y"] for part in ("#badge", ".title", "#verdict", "h2:text('Results')")]
    assert tops == sorted(tops)
    assert tops[-1] < 700


@pytest.mark.drawn
def test_many_files_have_a_natural_order_a_search_and_a_tree(page):
    choose(page, bundle_with({f"out/plots/figure{number}.png": png_of(1) for number in range(1, 201)}))
    assert page.locator(".name").all_inner_texts()[:13] == [
        *(f"plots/figure{n}.png" for n in range(1, 13)),
        "table.csv",
    ]
    for label in ("by folder", "out/", "plots/", "figure99.png"):
        page.click(f".browser summary:has-text('{label}')")
    page.wait_for_selector(".browser img")
    page.fill("[type=search]", "FIGURE 177")
    assert page.locator(".matches .name").all_inner_texts() == ["out/plots/figure177.png"]


@pytest.mark.drawn
def test_a_result_names_what_its_step_and_the_earlier_ones_read(page):
    def add_steps(recipe):
        steps = recipe["runtime"]["settings"]["steps"]
        steps += [steps[0] | {"path": path} for path in ("other.py", "plot.py")]

    files = forged(files_of("signed"), {"in/other.py": b"", "in/plot.py": b"", "in/other.csv": b"1"}, add_steps)
    steps = [
        {"inputs": ["study.py", "visits.csv"], "results": [], "after": [], "wrote": ["table.csv"]},
        {"inputs": ["other.csv", "other.py"], "results": [], "after": [], "wrote": []},
        {"inputs": ["plot.py"], "results": ["table.csv"], "after": [1], "wrote": ["figure.svg"]},
    ]
    choose(page, packed(reported(files, steps=steps)))
    sources = page.locator(".sources").first
    said = ["Step 3: python plot.py", "Step 1: python study.py", "table.csv", "plot.py, study.py", "visits.csv"]
    assert sources.locator("dd").all_inner_texts() == said
    sources.get_by_text("visits.csv").click()
    sources.locator(".name").click()
    sources.locator("table").wait_for()
    choose(page, packed(files))
    assert "does not record which files were read" in sources.inner_text()
