"""Messages between nodes. `zenoh` implements `quorate.ports.Transport`. The layers, from the top down:

- `zenoh`: the port. `reliable_stream` retransmits, `paced_stream` limits data in flight, `blob_ranges` fetches blobs.
- `mesh_base`: peer presence (`reachability`) and sender authentication, in `direct_mesh` or `hubs`/`relayed_frames`.
- `zenoh_session`: the library and its threads, with `send_queue`, `session_options` and `key_names`.

`limits` holds the size limits of every transport. Importing this package imports no transport.
"""
