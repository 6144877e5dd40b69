"""Messages between nodes. `zenoh` implements `quorate.ports.Transport`. From the top down:

    zenoh                       the port; `stream` repeats what a broken link lost, `ranges` fetches blobs
    routes                      who is there (`attendance`) and who sent a frame: `direct`, or `relayed` by `hubs`
    zenoh_session               the library and its threads (`bridge`, `lane`); `session_options`, `key_names`

`limits` and `handler_queue` hold what every transport needs. Importing this package imports no transport.
"""
