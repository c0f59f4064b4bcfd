import Glibc

/// The memory limit that control groups impose on this process (cgroups(7), versions 1 and 2).
package enum CgroupMemory {
    /// Version 1 reports "no limit" as a number near `Int64.max`.
    private static let unlimitedBytes = 1 << 62

    /// The lowest limit of the process's cgroup and its visible ancestors; nil if there is none.
    ///
    /// - Parameter read: returns the text of a file, or nil if it cannot be read.
    package static func limitBytes(read: (String) -> String? = readFile) -> Int? {
        guard let groups = read("/proc/self/cgroup"), let mounts = read("/proc/self/mountinfo")
        else { return nil }
        return mounts.split(separator: "\n")
            .flatMap { limitFiles(mount: $0, groups: groups) }
            .compactMap { read($0)?.split(separator: "\n").first.flatMap { Int($0) } }
            .filter { $0 > 0 && $0 < unlimitedBytes }
            .min()
    }

    /// - Parameter mount: `ID PARENT DEVICE ROOT POINT … - TYPE SOURCE OPTIONS` (proc(5)).
    private static func limitFiles(mount: Substring, groups: String) -> [String] {
        let fields = mount.split(separator: " ")
        guard let separator = fields.firstIndex(of: "-"), separator > 4,
            fields.count > separator + 3
        else { return [] }
        let controller: Substring
        let names: [String]
        switch fields[separator + 1] {
        case "cgroup2":
            (controller, names) = ("", ["memory.max", "memory.high"])
        case "cgroup" where fields[separator + 3].split(separator: ",").contains("memory"):
            (controller, names) = ("memory", ["memory.limit_in_bytes"])
        default: return []
        }
        // A container often has only its own cgroup mounted: the mount's root is then part of the path.
        let root = fields[3].split(separator: "/")
        guard let group = path(of: controller, in: groups), group.starts(with: root) else {
            return []
        }
        var directories = [String(fields[4])]
        for part in group.dropFirst(root.count) {
            directories.append("\(directories[directories.count - 1])/\(part)")
        }
        return directories.flatMap { directory in names.map { "\(directory)/\($0)" } }
    }

    /// - Parameter groups: lines of `ID:CONTROLLERS:PATH`. Version 2 names no controllers.
    private static func path(of controller: Substring, in groups: String) -> [Substring]? {
        for line in groups.split(separator: "\n") {
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            if fields.count == 3,
                fields[1].split(separator: ",", omittingEmptySubsequences: false)
                    .contains(where: { $0 == controller })
            {
                return fields[2].split(separator: "/")
            }
        }
        return nil
    }

    package static func readFile(_ path: String) -> String? {
        guard let file = fopen(path, "re") else { return nil }
        defer { fclose(file) }
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 4096)
        while case let count = Int(fread(&chunk, 1, 4096, file)), count > 0 {
            bytes += chunk[..<count]
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}
