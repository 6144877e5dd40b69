"""A GraphQL interface to the endpoints. All modules except `schema` need the package extra `graphql`."""
