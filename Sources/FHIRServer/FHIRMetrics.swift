import Synchronization

/// The FHIR server's metrics (docs/operations/monitoring.md). Any thread may record.
///
/// `/metrics` is public, so every label value comes from a fixed set.
package final class FHIRMetrics: Sendable {
    final class Count: Sendable {
        private let count = Atomic(0)
        func add(_ amount: Int = 1) { count.wrappingAdd(amount, ordering: .relaxed) }
        var value: Int { count.load(ordering: .relaxed) }
    }

    /// The requests of one interaction.
    private final class Requests: Sendable {
        static let statuses = 100...599
        /// Upper bounds of the latency buckets, in microseconds.
        static let bounds = [
            1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
            2_500_000, 5_000_000, 10_000_000, 30_000_000,
        ]

        let byStatus = InlineArray<500, Atomic<Int>> { _ in Atomic(0) }
        /// Not cumulative. The last one has no bound.
        let buckets = (0...Requests.bounds.count).map { _ in Count() }
        let microseconds = Count()
    }

    private let requests = Dictionary(
        uniqueKeysWithValues: FHIRInteraction.allCases.map { ($0, Requests()) })
    /// Preflights, and requests that name no interaction.
    private let otherRequests = Requests()
    private let facadeRequests = Mutex<[String: Requests]>([:])
    let inFlight = Count()
    let invalidRejected = Count()
    let invalidAccepted = Count()
    let notificationsDelivered = Count()
    let notificationsFailed = Count()
    let subscriptionsFailing = Count()
    let exportFailures = Count()

    init() {}

    func record(_ interaction: FHIRInteraction?, status: Int, duration: Duration) {
        record(in: interaction.flatMap { requests[$0] } ?? otherRequests, status, duration)
    }

    func record(facadeOperation name: String, status: Int, duration: Duration) {
        let row = facadeRequests.withLock { rows in
            if let row = rows[name] { return row }
            let row = Requests()
            rows[name] = row
            return row
        }
        record(in: row, status, duration)
    }

    private func record(in row: Requests, _ status: Int, _ duration: Duration) {
        let status = Requests.statuses.contains(status) ? status : 500
        row.byStatus[status - Requests.statuses.lowerBound].wrappingAdd(1, ordering: .relaxed)
        let microseconds = Int(duration / .microseconds(1))
        let bucket = Requests.bounds.firstIndex { microseconds <= $0 } ?? Requests.bounds.count
        row.buckets[bucket].add()
        row.microseconds.add(microseconds)
    }

    /// The samples of the request counter and of the histogram. An interaction has none before its first request.
    private var requestSamples: (counts: [String], durations: [String]) {
        let rows =
            requests.map { ($0.key.rawValue, $0.value) } + [("other", otherRequests)]
            + facadeRequests.withLock { $0.map { ($0.key, $0.value) } }
        var (counts, durations) = ([String](), [String]())
        for (name, row) in rows.sorted(by: { $0.0 < $1.0 }) {
            let buckets = row.buckets.map(\.value)
            guard buckets.contains(where: { $0 > 0 }) else { continue }
            let label = "interaction=\"\(name)\""
            for (index, status) in Requests.statuses.enumerated() {
                let count = row.byStatus[index].load(ordering: .relaxed)
                if count > 0 { counts.append("{\(label),code=\"\(status)\"} \(count)") }
            }
            let bounds = Requests.bounds.map { "\(Double($0) / 1e6)" } + ["+Inf"]
            var total = 0
            for (bound, count) in zip(bounds, buckets) {
                total += count
                durations.append("_bucket{\(label),le=\"\(bound)\"} \(total)")
            }
            durations.append("_sum{\(label)} \(Double(row.microseconds.value) / 1e6)")
            durations.append("_count{\(label)} \(total)")
        }
        return (counts, durations)
    }

    /// In Prometheus's text format.
    ///
    /// - Parameter caches: of each base that the member has a replica of.
    package func text(indexes caches: [FHIRCaches]) -> String {
        var text = ""
        func add(_ name: String, _ type: String, _ help: String, _ samples: [String]) {
            let name = "spine_fhir_\(name)"
            text += "# HELP \(name) \(help)\n# TYPE \(name) \(type)\n"
            for sample in samples { text += "\(name)\(sample)\n" }
        }
        let (counts, durations) = requestSamples
        add("requests_total", "counter", "FHIR requests by interaction and HTTP status.", counts)
        add(
            "request_duration_seconds", "histogram",
            "Time from a request's headers until its response is ready to send.", durations)
        add(
            "requests_in_flight", "gauge", "FHIR requests that have no response yet.",
            [" \(inFlight.value)"])
        add(
            "validation_failures_total", "counter", "Resources in writes that failed validation.",
            [
                "{action=\"rejected\"} \(invalidRejected.value)",
                "{action=\"accepted\"} \(invalidAccepted.value)",
            ])
        add(
            "index_ready", "gauge", "1 if searches can use the index.",
            [caches.allSatisfy(\.isIndexReady) ? " 1" : " 0"])
        add(
            "index_rebuilding", "gauge", "1 during an indexing pass over all records.",
            [caches.contains(where: \.isIndexRebuilding) ? " 1" : " 0"])
        add(
            "notifications_total", "counter", "Attempts to deliver a Subscription's notification.",
            [
                "{result=\"delivered\"} \(notificationsDelivered.value)",
                "{result=\"failed\"} \(notificationsFailed.value)",
            ])
        add(
            "subscriptions_failing", "gauge",
            "Subscriptions whose last attempt failed; 0 unless this member leads the keyspace.",
            [" \(subscriptionsFailing.value)"])
        add(
            "export_failures_total", "counter",
            "Export downloads that the server aborted after it had sent status 200.",
            [" \(exportFailures.value)"])
        return text
    }
}
