"""Buying at a requester's node: finding and requesting offers, choosing among them, and paying through channels. This
package does not depend on the requester role. Start reading at `offers`."""
