"""What a trial has measured, and the table of README.md here."""
import dataclasses

NOTICEABLE_SECONDS = 1
# The columns of stalls, and the loads that count for each.
FILES = {"own files": ("own", "held"), "survivors' files": ("survivors",),
         "shared files": ("shared", "taken")}


@dataclasses.dataclass
class Result:
    name: str
    failure: str
    is_outage: bool  # Nobody can work while the fault lasts.
    problems: list = dataclasses.field(default_factory=list)
    stalls: dict = dataclasses.field(default_factory=dict)  # the longest, by column
    recoveries: list = dataclasses.field(default_factory=list)  # seconds after each repair
    # Names of mounts:
    healthy: set = dataclasses.field(default_factory=set)
    lost_leases: set = dataclasses.field(default_factory=set)
    lost_data: set = dataclasses.field(default_factory=set)
    elections: int = 0  # after the first one
    checked: int = 0  # fsynced writes

    def record(self, healthy_writes, healthy, elections):
        self.healthy, self.elections = healthy, elections
        for column, kinds in FILES.items():
            self.stalls[column] = max((write.ended - write.began for write in healthy_writes
                                       if write.kind in kinds), default=None)

    def who_waits(self):
        own, survivors, shared = ((self.stalls[column] or 0) >= NOTICEABLE_SECONDS
                                  for column in FILES)
        if self.is_outage:
            return "all, until the repair"
        if own:
            return "all"
        if survivors:
            return "who needs a lock"
        return "who shares its files" if shared else "nobody"

    def what_is_lost(self):
        if self.lost_leases:
            whose = "some mounts'" if self.lost_leases & self.healthy else "its"
            return f"{whose} lease and unsynced data"
        return "unsynced data" if self.lost_data else "nothing"

    def row(self):
        stalls = [None if self.is_outage else self.stalls.get(column) for column in FILES]
        times = map(duration, (*stalls, max(self.recoveries, default=None)))
        if self.problems:
            return self.failure, "**FAILED**", *times, "?"
        return self.failure, self.who_waits(), *times, self.what_is_lost()


def duration(seconds):
    if seconds is None:
        return "–"
    return f"{seconds:.1f} s" if seconds < 9.95 else f"{seconds:.0f} s"


def table(results):
    head = ("failure", "who waits", *FILES, "after the repair", "what is lost")
    lines = [f"| {' | '.join(row)} |" for row in (head, *(result.row() for result in results))]
    lines.insert(1, "|---" * len(head) + "|")
    return "\n".join(lines) + "\n"
