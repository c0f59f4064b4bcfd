import ArgumentParser
import Glibc

/// The load of `Cluster/run bench`: speaks plain etcd v3 to any server of it.
@main
struct LoadGenerator: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "loadgenerator",
        abstract:
            "Puts a load on a server that speaks etcd v3, and prints what it measured as JSON.",
        discussion: """
            Latencies are microseconds, as pairs of an index of HdrHistogram's layout (three significant \
            digits) and a count.
            """)

    @Option(help: "HOST:PORT,…; connections are spread over them.")
    var endpoints: String
    @Option(help: "The keyspace that requests speak of; without it they name none.")
    var keyspace: String?
    @Option(help: "A login token for all requests.")
    var token: String?
    @Option(help: "What the clients do.")
    var operation: Operation
    @Option(
        help: """
            Clients; each has one request under way at a time. With native-put and native-get those of a \
            connection share one stream.
            """)
    var clients = 1
    @Option(help: "Connections that the clients share.")
    var connections = 1
    @Option(help: "How long to measure.")
    var seconds = 10.0
    @Option(help: "How long the same load runs before, unmeasured.")
    var warmUp = 0.0
    @Option(
        help: """
            Requests a second, due at even times, over as many clients as it needs up to --clients; latency \
            then counts from when a request was due. 0: each client sends when it has its answer.
            """)
    var rate = 0.0
    @Option(help: "Keys that there are, or that are to be loaded.")
    var keys = 1_000_000
    @Option(help: "With load and load-records: the first key to load.")
    var firstKey = 0
    @Option(
        help: "Exponent of Zipf's law, by which some keys are asked for more often; 0: all alike.")
    var zipf = 0.0
    @Option(help: "Bytes of a value.")
    var valueBytes = 256
    @Flag(help: "Use values that compress to half.")
    var compressible = false
    @Option(help: "Keys that a request of load and load-records writes; 1: a put.")
    var batch = 1
    @Option(help: "Of the random numbers that choose keys and values.")
    var seed: UInt64 = 1
    @Flag(help: "After the warm-up print \"ready\" and wait for a line.")
    var paused = false
    @Flag(
        help: """
            Count refusals, other failures and lost connections, and go on; a second after the end of the \
            time give up what is not answered. Needs --rate.
            """)
    var survive = false

    func validate() throws {
        let isStream = operation == .watch || operation == .lease
        let isCrowded =
            operation.isPipelined && clients > Pipeline.clientsMax * min(connections, 1000)
        let parts = endpoints.split(separator: ",")
        let keyspaceBytes = keyspace?.utf8.count ?? 1
        for (isRight, what) in [
            (parts.allSatisfy { Endpoint($0) != nil }, "--endpoints: HOST:PORT,…"),
            ((1...126).contains(keyspaceBytes), "--keyspace: 1 to 126 bytes"),
            ((1...126).contains(token?.utf8.count ?? 1), "--token: 1 to 126 bytes"),
            ((1...100_000).contains(clients), "--clients: 1 to 100000"),
            ((1...1000).contains(connections), "--connections: 1 to 1000"),
            (connections <= clients, "--connections: no more than there are clients"),
            (!isCrowded, "--clients: up to 1000 on a connection of native-put and native-get"),
            (seconds > 0 && seconds <= 86400, "--seconds: up to a day"),
            (warmUp >= 0 && warmUp <= 86400, "--warm-up: up to a day"),
            (rate >= 0 && (rate == 0 || !isStream), "--rate: not with watch and lease"),
            ((1...Int(UInt32.max)).contains(keys), "--keys: from 1 on"),
            (operation != .range || keys >= Requests.rangeKeys, "--keys: from 100 on for range"),
            ((1...8000).contains(valueBytes), "--value-bytes: 1 to 8000"),
            ((1...128).contains(batch), "--batch: 1 to 128"),
            ((0..<keys).contains(firstKey), "--first-key: below --keys"),
            ((0..<1).contains(zipf), "--zipf: 0 to 1, 1 left out"),
            (!survive || rate > 0, "--survive needs --rate"),
            (!survive || warmUp == 0, "--survive: not with --warm-up, whose answers may come late"),
        ] where !isRight { throw ValidationError(what) }
    }

    func run() throws {
        let requests = Requests(
            Requests.Settings(
                operation: operation, keys: keys, firstKey: firstKey, valueBytes: valueBytes,
                isCompressible: compressible,
                batch: batch, exponent: zipf, seed: seed))
        let load = try Load(
            Load.Settings(
                operation: operation,
                endpoints: endpoints.split(separator: ",").compactMap { Endpoint($0) },
                keyspace: keyspace, token: token, clients: clients, connections: connections,
                rate: rate,
                survives: survive),
            requests)
        if warmUp > 0 { _ = try load.run(nanoseconds: UInt64(warmUp * 1e9)) }
        if paused {
            print("ready")
            fflush(nil)
            _ = readLine()
        }
        let before = (cpuSeconds(), monotonicNanoseconds())
        let figures = try load.run(nanoseconds: UInt64(seconds * 1e9))
        let spent = cpuSeconds() - before.0
        let passed = Double(monotonicNanoseconds() - before.1) / 1e9
        let histograms = Method.allCases.filter { figures.histograms[$0.rawValue].count > 0 }.map {
            "\"\($0)\":\(figures.histograms[$0.rawValue].json)"
        }
        print(
            """
            {"operations":\(figures.operations),"operations_in_time":\(figures.operationsInTime),\
            "failures":\(figures.failures),"first_failure":\(quoted(figures.firstFailure)),\
            "unanswered":\(figures.unanswered),"refusals":\(figures.refusals.json),\
            "seconds":\(min(seconds, passed)),"seconds_until_answered":\(passed),"cpu_seconds":\(spent),\
            "longest_gap_ms":\(Double(figures.longestGap) / 1e6),\
            "silent_at_end_ms":\(Double(figures.silenceAtEnd) / 1e6),\
            "histograms":{\(histograms.joined(separator: ","))}}
            """)
    }

    private func quoted(_ text: String?) -> String {
        guard let text else { return "null" }
        let plain = text.map { $0 == "\"" || $0 == "\\" || $0.isNewline ? "'" : $0 }
        return "\"\(String(plain))\""
    }
}

/// User and system time of this process.
func cpuSeconds() -> Double {
    var usage = rusage()
    getrusage(__rusage_who_t(RUSAGE_SELF.rawValue), &usage)
    return Double(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
        + Double(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6
}
