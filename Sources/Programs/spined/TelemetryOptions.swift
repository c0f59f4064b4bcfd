import ArgumentParser
import Foundation
import Logging
import NodeRuntime
import OutgoingHTTP
import Telemetry

extension RequestLog.Mode: ExpressibleByArgument {}

/// The flags of the request log and of tracing (docs/operations/monitoring.md).
struct TelemetryOptions: ParsableArguments {
    @Option(help: "The requests that are logged. problems means slow and failed ones.")
    var requestLog = RequestLog.Mode.problems
    @Option(help: "A request that takes this long is slow; such as 500ms.")
    var slowRequestDuration = "1s"
    @Option(
        help:
            "The URL of an OTLP/HTTP receiver for spans, such as https://collector:4318. Without a path, /v1/traces is added."
    )
    var otlpEndpoint = ""
    @Option(help: "A YAML file of headers for the receiver, one `Name: value` per line.")
    var otlpHeadersFile = ""
    @Option(help: "The CAs of the receiver's certificate. (default: the system's)")
    var otlpTrustedCaFile = ""
    @Option(help: "The share of requests without a traceparent header that are traced, 0 to 1.")
    var traceSampleRatio = 0.001

    /// The monitor is nil if requests are neither logged nor traced.
    ///
    /// - Parameter resource: the attributes that identify this member to the receiver.
    func make(resource: [String: String], logger: Logger) throws(ConfigurationError) -> (
        monitor: RequestMonitor?, log: RequestLog, exporter: SpanExporter?
    ) {
        guard let slow = GoDuration.parse(slowRequestDuration), slow > .zero else {
            throw ConfigurationError(
                "--slow-request-duration: \"\(slowRequestDuration)\" must be a duration above zero, such as 1s or 500ms"
            )
        }
        guard 0...1 ~= traceSampleRatio else {
            throw ConfigurationError(
                "--trace-sample-ratio: \(traceSampleRatio) must be from 0 to 1")
        }
        let log = RequestLog(requestLog, slow: slow, logger: logger)
        guard !otlpEndpoint.isEmpty else {
            guard otlpHeadersFile.isEmpty, otlpTrustedCaFile.isEmpty else {
                throw ConfigurationError(
                    "--otlp-headers-file and --otlp-trusted-ca-file need --otlp-endpoint")
            }
            let monitor = RequestMonitor(log: log, sampleRatio: 0, export: nil)
            return (requestLog == .off ? nil : monitor, log, nil)
        }
        let exporter = SpanExporter(
            url: try url(), headers: try headers(), authorities: try authorities(),
            resource: resource, logger: logger)
        let monitor = RequestMonitor(log: log, sampleRatio: traceSampleRatio) { exporter.add($0) }
        return (monitor, log, exporter)
    }

    private func url() throws(ConfigurationError) -> String {
        guard var parts = URLComponents(string: otlpEndpoint),
            ["http", "https"].contains(parts.scheme), parts.host?.isEmpty == false,
            parts.port.map({ 1...65_535 ~= $0 }) != false, parts.user == nil
        else {
            // The URL is not repeated, because it may hold a password.
            throw ConfigurationError(
                "--otlp-endpoint: expected http[s]://host[:port][/path]. Credentials belong in --otlp-headers-file"
            )
        }
        if ["", "/"].contains(parts.path) { parts.path = "/v1/traces" }
        return parts.string ?? otlpEndpoint
    }

    private func authorities() throws(ConfigurationError) -> String? {
        guard !otlpTrustedCaFile.isEmpty else { return nil }
        guard otlpEndpoint.hasPrefix("https:") else {
            throw ConfigurationError("--otlp-trusted-ca-file needs an https:// --otlp-endpoint")
        }
        do { try OutgoingClient.load(authorities: otlpTrustedCaFile) } catch {
            throw ConfigurationError("--otlp-trusted-ca-file: \(error)")
        }
        return otlpTrustedCaFile
    }

    private func headers() throws(ConfigurationError) -> [(String, String)] {
        guard !otlpHeadersFile.isEmpty else { return [] }
        return try HeadersFile.read(otlpHeadersFile, flag: "--otlp-headers-file")
    }
}
