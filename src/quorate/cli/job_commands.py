"""The commands of jobs and their help. The first help page and the warm front need them without loading their code."""

JOB_COMMANDS = {
    "run": "Run a script or a program on other machines, with your files.\n\n"
    "It prints the program's output and saves the files that it made. Script, arguments, files and result are sealed: "
    "only the providers that run the job can read them. A compiled program itself is not sealed. Ctrl-C leaves the job "
    "running.",
    "submit": "Start a job like run, but do not wait for it.\n\nIts id is the last word printed.",
    "quote": "See the price, who can read your data and the odds of a wrong result before you pay.",
    "list": "List your jobs, newest first.",
    "status": "Print the state of a job.",
    "logs": "Print what the program wrote to standard error; -f follows it.\n\n"
    "A job without a result has a live log instead: both streams, as one provider reports them. Only you can read the "
    "log of a sealed job.",
    "result": "Print the output of a job and save its files.\n\n"
    "The output is exactly the bytes that the program wrote; an array has a line for each run. A sealed result is "
    "opened on this machine, with the key in your own files.",
    "explain": "Show why a job went as it did, and what you still trust.",
    "receipt": "Write the receipt of a job to a file. Anyone can verify it.",
    "cancel": "Stop a job.\n\nIt returns when no process of the job runs any more. An ended job stays as it is.",
}
