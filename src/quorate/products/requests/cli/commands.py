"""`quorate request`: sends a script to the owner of the data, who releases only approved results."""

from cyclopts import App

from quorate.cli.options.help_pages import epilogue
from quorate.products.requests.cli import making, release, review, running, verify_files

app = App(
    name="request",
    help_epilogue=epilogue(
        'quorate request new clinic/ study.py --purpose "sugar by age" --out request.zip\n'
        "quorate request show request.zip\nquorate request run request.zip\n"
        "quorate request release 7c1e figure.png --out answer.zip"
    ),
)
app.command(making.app)
app.command(running.show_app)
app.command(running.run_app)
app.command(review.review_app)
app.command(release.release_app)
app.command(release.refuse_app)
app.command(release.list_app)
app.command(verify_files.audit_app)
