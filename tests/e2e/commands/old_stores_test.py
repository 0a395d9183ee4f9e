#!/usr/bin/env python3
"""The stores and streams that earlier programs have written (tests/samples) open, whole."""
import harness
from harness import earlier, run, samples
from harness.sample_case import SampleCase


@harness.not_on_a_pool("the samples are directories; previous_release_test.py has old pools")
class Samples(SampleCase):
    def test_each_release_has_a_sample(self):
        manifests = [samples.manifest_in(archive) for archive in samples.ARCHIVES]
        sampled = {one["version"] for one in manifests} | {one["commit"][:8] for one in manifests}
        # The formats before 1.1 are those of these two commits, which call themselves 0.1.0.
        wanted = set(earlier.COMMITS) - {"1.0.0"} | {"4f4cb9c7", "b23672be"}
        self.assertEqual(wanted - sampled, set(), "run tests/samples/make VERSION")

    def check_archive(self, archive):
        run("tar", "--extract", "--file", archive, "--directory", self.world.directory)
        self.check_sample(self.world.directory / "store", self.world.directory,
                          samples.manifest_in(archive))


samples.add_tests(Samples, Samples.check_archive)

if __name__ == "__main__":
    harness.main()
