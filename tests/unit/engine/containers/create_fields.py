"""A sample value for each field of a request to create a container."""

from __future__ import annotations

MIB = 1 << 20
THROTTLE = [{"Path": "/dev/sda", "Rate": 1000}]
CONFIG = {
    "Hostname": "box", "Domainname": "example.test", "User": "www", "Tty": True, "OpenStdin": True,
    "Env": ["A=1"], "Cmd": ["top"], "Entrypoint": ["env"], "Image": "other", "Volumes": {"/v": {}},
    "WorkingDir": "/srv", "NetworkDisabled": True, "MacAddress": "02:00:00:00:00:07",
}  # fmt: skip
RESOURCES = {
    "CpuShares": 512, "Memory": 64 * MIB, "NanoCpus": 10**9, "CgroupParent": "/apps",
    "BlkioWeight": 100, "BlkioWeightDevice": [{"Path": "/dev/sda", "Weight": 100}],
    "BlkioDeviceReadBps": THROTTLE, "BlkioDeviceWriteBps": THROTTLE,
    "BlkioDeviceReadIOps": THROTTLE, "BlkioDeviceWriteIOps": THROTTLE,
    "CpuPeriod": 50_000, "CpuQuota": 50_000, "CpuRealtimePeriod": 1000, "CpuRealtimeRuntime": 900,
    "CpusetCpus": "1", "CpusetMems": "0", "DeviceCgroupRules": ["c 1:7 r"],
    "Devices": [{"PathOnHost": "/dev/x", "PathInContainer": "/dev/x", "CgroupPermissions": "r"}],
    "DeviceRequests": [{"Driver": "cdi", "DeviceIDs": ["example.com/gpu=0"]}],
    "KernelMemory": 64 * MIB, "KernelMemoryTCP": 64 * MIB, "MemoryReservation": 32 * MIB,
    "MemorySwap": 256 * MIB, "MemorySwappiness": 0, "OomKillDisable": True, "PidsLimit": 10,
    "Ulimits": [{"Name": "nofile", "Soft": 64, "Hard": 64}], "CpuCount": 1, "CpuPercent": 50,
    "IOMaximumIOps": 1, "IOMaximumBandwidth": 1,
}  # fmt: skip
HOST_CONFIG = RESOURCES | {
    "Binds": ["/host:/b"], "LogConfig": {"Type": "none"}, "NetworkMode": "none",
    "PortBindings": {"80/tcp": [{"HostPort": "8080"}]}, "PublishAllPorts": True,
    "VolumesFrom": ["donor"], "Annotations": {"a": "1"}, "CapAdd": ["SYS_TIME"],
    "CapDrop": ["KILL"], "CgroupnsMode": "host", "Dns": ["192.0.2.53"], "DnsOptions": ["ndots:3"],
    "DnsSearch": ["example.test"], "ExtraHosts": ["db:192.0.2.1"], "GroupAdd": ["7"],
    "IpcMode": "host", "Cgroup": "container:donor", "Links": ["donor:db"], "OomScoreAdj": 5,
    "PidMode": "host", "Privileged": True, "ReadonlyRootfs": True,
    "SecurityOpt": ["no-new-privileges"], "StorageOpt": {"size": "1G"}, "Tmpfs": {"/t": ""},
    "UTSMode": "host", "ShmSize": 4096, "Sysctls": {"net.ipv4.ip_forward": "1"}, "Runtime": "other",
    "Isolation": "hyperv", "Mounts": [{"Type": "tmpfs", "Target": "/m"}], "MaskedPaths": ["/m"],
    "ReadonlyPaths": ["/r"], "Init": True, "VolumeDriver": "other", "ConsoleSize": [24, 80],
}  # fmt: skip
ENDPOINT = {
    "Links": ["donor:db"], "Aliases": ["web"], "MacAddress": "02:00:00:00:00:07",
    "DriverOpts": {"example.option": "1"}, "GwPriority": 1,
}  # fmt: skip
ADDRESSES = {"IPv4Address": "10.0.7.99", "IPv6Address": "fd00::99", "LinkLocalIPs": ["169.254.7.7"]}
# Inspect shows these to clients, which act on them; `commit` passes the last two to the image.
FOR_CLIENTS = {
    "AttachStdin", "AttachStdout", "AttachStderr", "ContainerIDFile", "ArgsEscaped", "OnBuild",
}  # fmt: skip
# The engine's results, which clients send back as inspect showed them.
RESULTS = {
    "NetworkID", "EndpointID", "Gateway", "IPAddress", "IPPrefixLen", "IPv6Gateway",
    "GlobalIPv6Address", "GlobalIPv6PrefixLen", "DNSNames",
}  # fmt: skip
