"""The check of the loads' files notices each kind of damage."""
import pathlib
import tempfile
import unittest

import load


class Missing(unittest.TestCase):
    def missing(self, kind, numbers, content):
        with tempfile.TemporaryDirectory() as directory:
            root = pathlib.Path(directory)
            load.prepare(root, "a", kind)
            load.path_of(root, "a", kind, 1).write_bytes(content)
            writes = [load.Write("a", kind, number, 0, 0, "ok") for number in numbers]
            return [write.number for write in load.missing(root, writes)]

    def test_appended_records(self):
        one, two = (load.data_of("a", "shared", number) for number in (1, 2))
        for content, lost in ((one + two, []), (two, [1]), (one + two[:-1], [2]),
                              (one + one + two, [1]), (two + one, [2])):
            self.assertEqual(self.missing("shared", (1, 2), content), lost, content)

    def test_whole_files(self):
        data = load.data_of("a", "own", 1)
        self.assertEqual(self.missing("own", (1, 2), data), [2])
        self.assertEqual(self.missing("own", (1,), data[:-1] + b"\0"), [1])


if __name__ == "__main__":
    unittest.main()
