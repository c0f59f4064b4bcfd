import FHIRDatabase
import NIOCore
import Primitives
import Synchronization
import Threading

/// The FHIR server's metrics (docs/operations/monitoring.md). Any thread may record.
///
/// `/metrics` is public, so every label value comes from a fixed set.
package final class FHIRMetrics: Sendable {
    typealias Count = DatabaseMetrics.Count

    /// The greatest age among several workers' positions.
    final class Lag: Sendable {
        private let times = Mutex<[String: UInt64]>([:])

        /// - Parameter microseconds: since 1970; nil if the worker is not behind.
        func set(_ microseconds: UInt64?, of worker: String) {
            times.withLock { $0[worker] = microseconds }
        }

        var seconds: UInt64 {
            let now = wallClockMicroseconds()
            return (now - min(now, times.withLock { $0.values.min() } ?? now)) / 1_000_000
        }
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
    let waiting = Count()
    private let database: DatabaseMetrics
    private let organisations: any OrganisationSource
    let notificationsDelivered = Count()
    let notificationsFailed = Count()
    let subscriptionsFailing = Count()
    let subscriptionLag = Lag()
    let exportFailures = Count()

    init(_ settings: DatabaseSettings) {
        (database, organisations) = (settings.metrics, settings.rules.organisations)
    }

    func record(_ interaction: FHIRInteraction?, status: Int, duration: TimeAmount) {
        record(in: interaction.flatMap { requests[$0] } ?? otherRequests, status, duration)
    }

    func record(facadeOperation name: String, status: Int, duration: TimeAmount) {
        let row = facadeRequests.withLock { rows in
            if let row = rows[name] { return row }
            let row = Requests()
            rows[name] = row
            return row
        }
        record(in: row, status, duration)
    }

    private func record(in row: Requests, _ status: Int, _ duration: TimeAmount) {
        let status = Requests.statuses.contains(status) ? status : 500
        row.byStatus[status - Requests.statuses.lowerBound].wrappingAdd(1, ordering: .relaxed)
        let microseconds = Int(duration.nanoseconds / 1_000)
        let bucket = Requests.bounds.firstIndex { microseconds <= $0 } ?? Requests.bounds.count
        row.buckets[bucket].add()
        row.microseconds.add(microseconds)
    }

    private var allRequests: [Requests] {
        Array(requests.values) + [otherRequests] + facadeRequests.withLock { Array($0.values) }
    }

    /// The upper bounds in seconds, and the requests in each bucket since the start.
    package var durations: (bounds: [Double], counts: [Int]) {
        let rows = allRequests
        let counts = (0...Requests.bounds.count).map { bucket in
            rows.reduce(0) { $0 + $1.buckets[bucket].value }
        }
        return (Requests.bounds.map { Double($0) / 1e6 }, counts)
    }

    /// The responses with a status of 500 or above since the start.
    package var failures: Int {
        var count = 0
        for row in allRequests {
            for status in 500...Requests.statuses.upperBound {
                count += row.byStatus[status - Requests.statuses.lowerBound].load(
                    ordering: .relaxed)
            }
        }
        return count
    }

    /// The request counter and the histogram. An interaction has no samples before its first request.
    private var requestLines: [MetricLine] {
        let rows =
            requests.map { ($0.key.rawValue, $0.value) } + [("other", otherRequests)]
            + facadeRequests.withLock { $0.map { ($0.key, $0.value) } }
        var counts = MetricLine(
            name: "spine_fhir_requests_total",
            help: "FHIR requests by interaction and HTTP status.", type: "counter", samples: [])
        var durations: [MetricLine.Distribution] = []
        for (name, row) in rows.sorted(by: { $0.0 < $1.0 }) {
            let buckets = row.buckets.map(\.value)
            guard buckets.contains(where: { $0 > 0 }) else { continue }
            let label = "interaction=\"\(name)\""
            for (index, status) in Requests.statuses.enumerated() {
                let count = row.byStatus[index].load(ordering: .relaxed)
                if count > 0 { counts.samples.append(("\(label),code=\"\(status)\"", "\(count)")) }
            }
            durations.append(
                .init(labels: label, counts: buckets, sum: Double(row.microseconds.value) / 1e6))
        }
        return [
            counts,
            .histogram(
                "spine_fhir_request_duration_seconds",
                "Time from a request's headers until its response is ready to send.",
                bounds: Requests.bounds.map { Double($0) / 1e6 }, durations),
        ]
    }

    /// In Prometheus's text format.
    ///
    /// - Parameter caches: of each base that the member has a replica of.
    package func text(indexes caches: [FHIRCaches]) -> String {
        func byRule(_ name: String, _ help: String, _ counts: [RecordPolicy.Rule: Count])
            -> MetricLine
        {
            MetricLine(
                name: name, help: help, type: "counter",
                samples: RecordPolicy.Rule.allCases.map {
                    ("rule=\"\($0.rawValue)\"", "\(counts[$0]?.value ?? 0)")
                })
        }
        let others: [MetricLine] = [
            organisations.metric,
            byRule(
                "spine_fhir_policy_overrides_total",
                "Requests that used a right to override a rule of the record policy.",
                database.overrides),
            byRule(
                "spine_fhir_policy_unenforced_total",
                "Requests that the record policy would have refused or redacted, had it been on.",
                database.unenforced),
            .counter(
                "spine_fhir_emergency_access_total", "Requests that claimed emergency access.",
                database.emergencyRequests.value),
            .gauge(
                "spine_fhir_groups_with_holds",
                "Bases and partitions on this member that have recovery holds.",
                database.groupsWithHolds.value),
            .gauge(
                "spine_fhir_groups_with_reviews",
                "Bases and partitions on this member whose patients await a review after an undone merge.",
                database.groupsWithReviews.value),
            MetricLine(
                name: "spine_fhir_closed_copy",
                help: "1 for a base on this member in which the hold closed-copy stops erasures.",
                type: "gauge",
                samples: database.closedCopies.withLock { $0.filter { $1 > 0 } }.keys.sorted().map {
                    ("base=\"\($0)\"", "1")
                }),
            .gauge(
                "spine_fhir_faulty_search_parameters",
                "Active SearchParameters with a path that selects nothing.",
                database.faultyParameters.value),
            .gauge(
                "spine_fhir_unverified_indexes",
                "Bases and partitions on this member whose restored search index is still being verified.",
                database.unverifiedIndexes.value),
            .counter(
                "spine_fhir_verified_records_total",
                "Records that this member has compared with a restored search index, as the leader.",
                database.verifiedRecords.value),
            .gauge(
                "spine_fhir_repaired_index_entries",
                "Entries of restored search indexes that differed from their resources.",
                database.repairedIndexEntries.value),
            MetricLine(
                name: "spine_fhir_flawed_resource",
                help:
                    "1 for a resource on this member that is damaged, or too large for the search index.",
                type: "gauge",
                samples: database.flawedResources.withLock { $0 }.map {
                    #"keyspace="\#($0.keyspace)",type="\#($0.type)",revision="\#($0.revision)",cause="\#($0.cause)""#
                }.sorted().map { ($0, "1") }),
            .gauge(
                "spine_fhir_requests_in_flight", "FHIR requests that have no response yet.",
                inFlight.value),
            .gauge(
                "spine_fhir_requests_waiting",
                "FHIR requests that wait to start, because their callers have many in flight.",
                waiting.value),
            MetricLine(
                name: "spine_fhir_validation_failures_total",
                help: "Resources in writes that failed validation.", type: "counter",
                samples: [
                    (#"action="rejected""#, "\(database.invalidRejected.value)"),
                    (#"action="accepted""#, "\(database.invalidAccepted.value)"),
                ]),
            .gauge(
                "spine_fhir_index_ready", "1 if searches can use the index.",
                caches.allSatisfy(\.isIndexReady)),
            .gauge(
                "spine_fhir_index_rebuilding", "1 during an indexing pass over all records.",
                caches.contains(where: \.isIndexRebuilding)),
            MetricLine(
                name: "spine_fhir_notifications_total",
                help: "Attempts to deliver a Subscription's notification.", type: "counter",
                samples: [
                    (#"result="delivered""#, "\(notificationsDelivered.value)"),
                    (#"result="failed""#, "\(notificationsFailed.value)"),
                ]),
            .gauge(
                "spine_fhir_subscriptions_failing",
                "Subscriptions whose last attempt failed; 0 unless this member leads the keyspace.",
                subscriptionsFailing.value),
            .gauge(
                "spine_fhir_subscription_lag_seconds",
                "Age of the oldest change that a Subscription is delivering; 0 unless this member leads the keyspace.",
                subscriptionLag.seconds),
            .counter(
                "spine_fhir_export_failures_total",
                "Export downloads that the server aborted after it had sent status 200.",
                exportFailures.value),
            .counter(
                "spine_fhir_document_failures_total",
                "Reads and writes of content that failed because the document bucket was unavailable or an object was damaged.",
                database.documentFailures.value),
        ]
        return MetricLine.text(requestLines + others)
    }
}
