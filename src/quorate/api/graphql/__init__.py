"""GraphQL over the verbs. `schema` is plain text; the other files need the extra `graphql`."""
