"""The `quorate contract` command. The module `commands` registers its subcommands."""
