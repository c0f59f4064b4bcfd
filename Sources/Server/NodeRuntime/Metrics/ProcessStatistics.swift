import Foundation
import Glibc
import Primitives
import Threading

/// The standard process metrics of Prometheus clients. One that the kernel does not give is left out.
enum ProcessStatistics {
    static var cpuSeconds: Double {
        var usage = rusage()
        getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
        return Double(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
            + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6
    }

    /// Fixed at the first scrape: the time of boot moves whenever the clock is set.
    private static let startSeconds: UInt64? = {
        guard let stat = try? String(contentsOfFile: "/proc/self/stat", encoding: .utf8),
            // The program's name, field 2, may contain spaces. The start is field 22, in ticks since boot.
            let field = stat.split(separator: ")").last?.split(separator: " ").dropFirst(19).first,
            let ticks = Double(field)
        else { return nil }
        let age = Double(enduringNanoseconds()) / 1e9 - ticks / Double(sysconf(Int32(_SC_CLK_TCK)))
        return UInt64(max(0, Date().timeIntervalSince1970 - age))
    }()

    static func lines() -> [MetricLine] {
        let pageBytes = UInt64(sysconf(Int32(_SC_PAGESIZE)))
        func memory(_ field: Int) -> UInt64? {
            kernelNumber(in: "/proc/self/statm", at: field).map { $0 * pageBytes }
        }
        let gauges: [(name: String, help: String, value: UInt64?)] = [
            ("process_resident_memory_bytes", "Resident memory in bytes.", memory(1)),
            ("process_virtual_memory_bytes", "Virtual memory in bytes.", memory(0)),
            (
                "process_virtual_memory_max_bytes", "The limit on virtual memory in bytes.",
                limit(RLIMIT_AS)
            ),
            ("process_open_fds", "Open file descriptors.", entries(in: "/proc/self/fd")),
            ("process_max_fds", "The limit on open file descriptors.", limit(RLIMIT_NOFILE)),
            ("process_threads", "Threads of the process.", entries(in: "/proc/self/task")),
            (
                "process_start_time_seconds", "When the process started, in seconds since 1970.",
                startSeconds
            ),
        ]
        let cpu = MetricLine(
            name: "process_cpu_seconds_total", help: "User and system CPU time in seconds.",
            type: "counter", samples: [("", "\(cpuSeconds)")])
        return [cpu]
            + gauges.compactMap { name, help, value in value.map { .gauge(name, help, $0) } }
    }

    private static func limit(_ resource: __rlimit_resource) -> UInt64? {
        var limit = rlimit()
        guard getrlimit(__rlimit_resource_t(resource.rawValue), &limit) == 0 else { return nil }
        return UInt64(limit.rlim_cur)
    }

    private static func entries(in path: String) -> UInt64? {
        guard let directory = opendir(path) else { return nil }
        defer { closedir(directory) }
        var count: UInt64 = 0
        while let entry = readdir(directory) {
            if entry.pointee.d_name.0 != CChar(UInt8(ascii: ".")) { count += 1 }
        }
        return count
    }
}
