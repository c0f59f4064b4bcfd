import Foundation
import JSON
import NIOCore
import Primitives
import Telemetry

/// The JSON encoding of OTLP (OTLP Specification, "JSON Protobuf Encoding"): IDs are hexadecimal, enums are numbers,
/// and 64-bit integers are strings.
struct OTLPEncoding {
    private static let (internalKind, serverKind, errorStatus) = ("1", "2", "2")

    private let resource: [String: String]
    /// Spans are timed by the monotonic clock. This converts to nanoseconds since 1970.
    private let clockOffset =
        Int64(Date().timeIntervalSince1970 * 1e9) - Int64(NIODeadline.now().uptimeNanoseconds)

    init(resource: [String: String]) { self.resource = resource }

    /// An `ExportTraceServiceRequest`.
    func request(_ spans: [TraceSpan]) -> Bytes {
        let scope: JSONValue = ["scope": ["name": "spined"], "spans": .array(spans.map(encode))]
        let member: JSONValue = [
            "resource": ["attributes": Self.encode(resource.mapValues(TraceSpan.Value.text))],
            "scopeSpans": [scope],
        ]
        return (["resourceSpans": [member]] as JSONValue).serialized()
    }

    /// Of an `ExportTraceServiceResponse`. Receivers also report success with an empty body.
    static func partialSuccess(in response: Bytes) -> (rejectedSpans: Int, message: String) {
        let report = (try? JSONParser.parse(response))?["partialSuccess"]
        let rejected: Int =
            switch report?["rejectedSpans"] {
            case .string(let count)?, .number(let count)?: max(0, Int(count) ?? 0)
            default: 0
            }
        return (rejected, report?["errorMessage"]?.string ?? "")
    }

    private func encode(_ span: TraceSpan) -> JSONValue {
        var object = JSONObject([
            "traceId": .string(span.context.traceID), "spanId": .string(span.context.spanID),
            "name": .string(span.name),
            "kind": .number(span.isRequest ? Self.serverKind : Self.internalKind),
            "startTimeUnixNano": encode(span.start), "endTimeUnixNano": encode(span.end),
            "attributes": Self.encode(span.attributes),
        ])
        if let parent = span.parent {
            object["parentSpanId"] = .string(TraceContext.hexadecimal(parent))
        }
        if let failure = span.failure {
            object["status"] = ["code": .number(Self.errorStatus), "message": .string(failure)]
        }
        return .object(object)
    }

    private func encode(_ time: NIODeadline) -> JSONValue {
        .string("\(Int64(time.uptimeNanoseconds) + clockOffset)")
    }

    private static func encode(_ attributes: [String: TraceSpan.Value]) -> JSONValue {
        .array(
            attributes.map { key, value -> JSONValue in
                switch value {
                case .text(let text):
                    ["key": .string(key), "value": ["stringValue": .string(text)]]
                case .number(let number):
                    ["key": .string(key), "value": ["intValue": .string("\(number)")]]
                }
            })
    }
}
