#!/usr/bin/env python3
"""The stores and streams that earlier programs have written (tests/samples) open, whole."""
import harness
from harness import earlier, run, samples
from harness.sample_case import SampleCase


@harness.not_on_a_pool("the samples are directories; previous_release_test.py has old pools")
class Samples(SampleCase):
    def test_each_release_has_a_sample(self):
        sampled = {samples.manifest_in(archive)["version"] for archive in samples.ARCHIVES}
        self.assertEqual(set(earlier.COMMITS) - sampled, set(), "run tests/samples/make VERSION")

    def check_archive(self, archive):
        run("tar", "--extract", "--file", archive, "--directory", self.world.directory)
        self.check_sample(self.world.directory / "store", self.world.directory,
                          samples.manifest_in(archive))


samples.add_tests(Samples, Samples.check_archive)

if __name__ == "__main__":
    harness.main()
