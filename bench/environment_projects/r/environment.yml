channels: [conda-forge]
dependencies: [r-base=4.5, r-data.table, r-ggplot2]
