import ArgumentParser
import InMemoryTracing
import Logging
import Metrics
import MetricsTestKit
import ServiceLifecycle
import SpineClient
import SpineTesting
import Tracing
import UnixSignals

/// The code of `SpineClient.docc/Guide.md`, as it stands there, with what must come of it. `client_test.py`
/// compares the two, and runs it against this store and etcd.
@main
struct ClientGuide: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "clientguide",
        abstract: "Runs the code of SpineClient's guide on an empty store.")

    @Option(help: "HOST:PORT,…")
    var endpoints: String
    @Flag(help: "The server has records: it is not etcd.")
    var records = false

    /// Under the name of an example package this program is that example, whose source is linked into this folder.
    /// Tests can then run it without a second build of the client. It is SpineFHIR's test programs in the same way.
    static func main() async {
        switch CommandLine.arguments[0].split(separator: "/").last {
        case "allergies": await Allergies.main()
        case "prescriptions": await Prescriptions.main()
        case "fhirguide": await FHIRGuide.main()
        case "fhirdriver": await FHIRDriver.main()
        default: await main(nil)
        }
    }

    func run() async throws {
        let endpoints = endpoints.split(separator: ",").map(String.init)
        let metrics = TestMetrics()
        let tracer = InMemoryTracer()
        MetricsSystem.bootstrap(metrics)
        InstrumentationSystem.bootstrap(tracer)

        let client = try await keysAndValues(endpoints)
        if records { try await exactlyOnce(client) }
        try await untilItIsStopped(client)
        try expect(!metrics.timers.isEmpty, "nothing was measured")
        try expect(!tracer.finishedSpans.isEmpty, "nothing was traced")

        let other = try SpineClient(endpoints: endpoints)
        let left = try await other.get(.prefix("on-duty/")).count
        try expect(left == 0, "\(left) keys outlive their service")
        await other.close()
        try await withoutACluster()
        print("ok")
    }

    private func keysAndValues(_ endpoints: [String]) async throws -> SpineClient {
        let client = try SpineClient(endpoints: endpoints)  // ["127.0.0.1:2379"]
        try await client.put("patient/1", "Ada")
        let name = try await client.get("patient/1")  // "Ada"

        struct Allergy: Codable { var substance: String }
        try await client.put("allergy/1", json: Allergy(substance: "penicillin"))
        let allergy = try await client.get("allergy/1", as: Allergy.self)
        try expect(name == "Ada" && allergy?.substance == "penicillin", "the first values differ")

        try await client.put("waiting/Ada", "")
        let isNew = try await client.put("bed/7", "free", ifModRevision: 0)
        if let bed = try await client.entry("bed/7"), bed.value == "free" {
            let isOurs = try await client.put("bed/7", "Ada", ifModRevision: bed.modRevision)
            if isOurs { try await client.delete("waiting/Ada") }
        }
        let allergies = try await client.entries(prefix: "allergy/", as: Allergy.self)
        let (bed, waiting) = (try await client.get("bed/7"), try await client.get("waiting/Ada"))
        try expect(isNew && bed == "Ada" && waiting == nil, "the conditional puts failed")
        try expect(allergies.map(\.key) == ["allergy/1"], "\(allergies)")

        try await client.put("patient/1", "Ada")
        let found = try await client.get(.key("patient/1"))
        let bytes: [UInt8]? = found.keyValues.first?.value
        try expect(bytes == [0x41, 0x64, 0x61], "\(found)")

        let visits = try await client.transact { scope in
            let count = (try await scope.get("visits/1", as: Int.self) ?? 0) + 1
            try scope.put("visits/1", json: count)
            return count
        }
        try expect(visits == 1, "\(visits) visits")

        var names: [String] = []
        for try await news in client.watch(.prefix("patient/"), from: found.revision) {
            for case .put(let record, _) in news.events { names.append(try record.text()) }
            if !names.isEmpty { break }
        }
        try expect(names == ["Ada"], "\(names)")

        let lease = try await client.grantLease(seconds: 5)
        try await client.put("on-duty/ada", "", lease: lease)
        let mayAct = await !lease.hasEnded
        try await lease.revoke()
        try expect(mayAct, "the lease ended at once")
        let hasEnded = await lease.hasEnded
        let left = try await client.get(.prefix("on-duty/")).count
        try expect(hasEnded && left == 0, "\(left) keys outlive their lease")
        return client
    }

    private func exactlyOnce(_ client: SpineClient) async throws {
        let session = try await client.openSession()
        let term = SpineTerm("nhs-number", "9999999999")
        let outcome = try await session.put(
            "fhir/Patient/1", "{}", contentType: "application/fhir+json", terms: [term],
            if: [.version(0)])
        guard case .written = outcome else { throw Surprise("\(outcome)") }

        var keys: [[UInt8]] = []
        for try await record in client.records(SpineQuery(.exact(term))) { keys.append(record.key) }
        try expect(keys == [Array("fhir/Patient/1".utf8)], "\(keys)")

        let left = try await session.transact { scope in
            let left = (try await scope.get("stock/aspirin", as: Int.self) ?? 10) - 1
            let level = SpineTerm("stock-level", left < 10 ? "low" : "normal")
            try scope.put("stock/aspirin", json: left, terms: [level])
            return left
        }
        let low = try await client.entries(
            matching: SpineQuery(.exact("stock-level", "low")), as: Int.self)
        try expect(left == 9 && low.map(\.value) == [9], "\(left) left, \(low) low")
        await session.close()
    }

    private func untilItIsStopped(_ client: SpineClient) async throws {
        let duty = Duty(client: client)
        let group = ServiceGroup(
            services: [client, duty], gracefulShutdownSignals: [.sigterm],
            logger: Logger(label: "ward"))
        let stopping = Task {
            while try await client.get(.key("on-duty/grace")).count == 0 {
                try await Task.sleep(for: .milliseconds(10))
            }
            await group.triggerGracefulShutdown()
        }
        try await group.run()
        try await stopping.value
    }

    private func withoutACluster() async throws {
        let version = try await InMemorySpine.with { client, spine in
            let session = try await client.openSession()
            await spine.fail(.lostAnswer, next: .writes)
            _ = try await session.put("prescription/1", "penicillin")
            return try await client.record("prescription/1")?.keyValue.version
        }
        try expect(version == 1, "version \(String(describing: version))")

        let (first, second) = try await InMemorySpine.with { client, spine in
            let rival = await spine.interleave(before: .writes) {
                try await client.put("bed/7", "Grace", ifModRevision: 0)
            }
            let isOurs = try await client.put("bed/7", "Ada", ifModRevision: 0)
            return (try await rival.value, isOurs)  // (true, false)
        }
        try expect(first && !second, "the interleaved write did not come first")
    }

    private func expect(_ isSo: Bool, _ found: String) throws {
        if !isSo { throw Surprise(found) }
    }

    private struct Surprise: Error, CustomStringConvertible {
        let description: String
        init(_ description: String) { self.description = description }
    }
}

/// Says who is on duty, for as long as it runs.
private struct Duty: Service {
    let client: SpineClient

    func run() async throws {
        let lease = try await client.grantLease(seconds: 600)
        try await client.put(Array("on-duty/grace".utf8), [], lease: lease)
        try await gracefulShutdown()
        withExtendedLifetime(lease) {}
    }
}
