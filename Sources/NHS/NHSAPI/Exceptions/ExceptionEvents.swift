import FHIRCore
import FHIRDatabase
import FHIRServer
import JSON
import NHSRecords
import NHSStore
import Primitives
import RecordModel

/// The CloudEvents that announce new exceptions. They name no patient, and no organisation but their receiver.
enum ExceptionEvents {
    /// The same at every node, because receivers deduplicate by `source` and `id`.
    private static let source: JSONValue = "uk.nhs.electronic-prescription-service"

    /// The event of a record under `ExceptionKey.unsent`; nil if that has been overwritten.
    static func event(of unsent: Record) throws -> JSONValue? {
        guard let data = try? JSONParser.parse(unsent.value), let subject = data["prescriptionId"]
        else { return nil }
        let time: UInt64 = unsent.timestamp.microseconds
        let name = "\(String(decoding: unsent.key, as: UTF8.self)) \(unsent.modRevision) \(time)"
        return [
            "specversion": "1.0", "id": .string(try EventsAPI.eventID(name)), "source": source,
            "type": .string(EventSubscription.exceptionType),
            "time": .string(Moment.instant(microseconds: time)), "subject": subject, "data": data,
        ]
    }

    static func topic(for wanted: EventSubscription.Criteria) -> SubscriptionTopic {
        SubscriptionTopic(record: ExceptionKey.events, right: wanted.right) { value, root in
            // One overwritten batch must not stop all later events. The lists still have its entries.
            ((try? JSONParser.parse(value))?.array ?? []).compactMap { event in
                guard let code = event["data"]?["organisation"]?.string,
                    wanted.organisations.contains(code),
                    let id = event["subject"]?.string.flatMap(PrescriptionID.init)
                else { return nil }
                let list = "\(root)\(ExceptionsAPI.path)/exceptions?organisation=\(code)"
                return (event.with("dataref", .string(list)), StoredPrescription.key(id))
            }
        }
    }
}
