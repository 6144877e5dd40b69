"""Three parties compute on shares of data that none of them can read. Nothing here does input or output."""
