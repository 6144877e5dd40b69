"""GraphQL over the endpoints. `schema` is plain text; the other files need the extra `graphql`."""
