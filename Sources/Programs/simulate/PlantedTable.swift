// Built only with the package trait `PlantedBugs`.
#if PlantedBugs

    import Foundation

    /// The table of docs/internals/planted-bugs.md: how many seeds each bug took.
    enum PlantedTable {
        /// - Returns: by the bug's name; nil when the file cannot be read or has no such line.
        static func read(_ file: String) -> [String: Int]? {
            guard let text = try? String(contentsOfFile: file, encoding: .utf8) else { return nil }
            var seeds: [String: Int] = [:]
            // | `name` | what it breaks | seeds | checker |
            for line in text.split(separator: "\n") where line.hasPrefix("| `") {
                let cells = line.split(separator: "|").map {
                    $0.trimmingCharacters(in: .whitespaces)
                }
                guard cells.count == 4, let count = Int(cells[2]) else { continue }
                seeds[cells[0].trimmingCharacters(in: ["`"])] = count
            }
            return seeds.isEmpty ? nil : seeds
        }
    }

#endif
