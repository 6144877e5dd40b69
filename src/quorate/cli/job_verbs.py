"""The verbs of jobs, for those who need their names without loading them: the first help page and the warm front."""

JOB_VERBS = {
    "run": "Run a script or a program on other machines, with your files.",
    "submit": "Start a job like run, but do not wait for it.",
    "quote": "See the price and who can read your data before you pay.",
    "list": "List your jobs, newest first.",
    "status": "Print the state of a job.",
    "logs": "Print what the program wrote to standard error.",
    "result": "Print the output of a job and save its files.",
    "explain": "Show why a job went as it did, and what you still trust.",
    "receipt": "Write the receipt of a job to a file.",
    "cancel": "Stop a job.",
}
