"""A volume plugin in memory, as strict about the pairs of Mount and Unmount as rclone."""

from tests.fakes.plugins import FakePlugin


class FakeVolumePlugin(FakePlugin):
    """`volumes` maps each name to the ids that have it mounted."""

    def __init__(self, name="nas:latest"):
        super().__init__(name, "VolumeDriver")
        self.volumes = {}
        self.answer("Capabilities", lambda _: {"Capabilities": {"Scope": "global"}})
        for method in ("Create", "Get", "List", "Remove", "Mount", "Unmount"):
            self.answer(method, getattr(self, method.lower()))

    def answer(self, method, handler):
        self.handlers[f"VolumeDriver.{method}"] = handler

    def count(self, method):
        return sum(called == f"VolumeDriver.{method}" for called, _ in self.calls)

    def create(self, request):
        if request["Name"] in self.volumes:
            return {"Err": "exists"}
        self.volumes[request["Name"]] = set()
        return {}

    def get(self, request):
        if request["Name"] not in self.volumes:
            return {"Err": "unknown"}
        return {"Volume": {"Name": request["Name"], "Status": {"server": "nas1"}}}

    def list(self, _):
        return {"Volumes": [{"Name": name} for name in self.volumes] or None}

    def remove(self, request):
        if self.volumes.get(request["Name"]) != set():
            return {"Err": "unknown or mounted"}
        del self.volumes[request["Name"]]
        return {}

    def mount(self, request):
        if request["ID"] in self.volumes[request["Name"]]:
            return {"Err": "already mounted"}
        self.volumes[request["Name"]].add(request["ID"])
        return {"Mountpoint": f"/mnt/{request['Name']}/{request['ID']}"}

    def unmount(self, request):
        if request["ID"] not in self.volumes[request["Name"]]:
            return {"Err": "not mounted"}
        self.volumes[request["Name"]].remove(request["ID"])
        return {}
