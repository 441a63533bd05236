"""Steps that scenarios with managers share."""


def read_term(machine):
    return machine.manager.components.consensus.status().raft.hard_state.term


def list_followers(cluster):
    return [machine for machine in cluster.list_managers() if machine is not cluster.leader]


async def write_config(cluster, name, via=None):
    await cluster.request("POST", "/configs/create", {"Name": name, "Data": b"x"}, via)


async def list_configs(cluster, via):
    return [config["Spec"]["Name"] for config in await cluster.request("GET", "/configs", via=via)]
