"""Operations of the cluster's CA: admit nodes, renew certificates, rotate the root."""
