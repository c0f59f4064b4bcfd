import FHIRCore
import JSON
import NHSRecords
import Testing

@Suite struct StoredOrderTests {
    /// Release 0.3.0 accepted so many.
    @Test func anOrderOfSixteenItemsOpensReleasesAndReplays() throws {
        func json(_ fragment: String) throws -> JSONValue {
            try JSONParser.parse(RuleRequest([fragment], [:]).body ?? [])
        }
        func received(_ body: JSONValue, _ key: String) throws -> Prescription.Received {
            Prescription.Received(
                try .read(body, at: PrescriptionMessage.endpoint(of: body), zone: .utc),
                request: .init(key: key, digest: "d", bundle: key), time: 1_900_000_000_000)
        }
        let more: [JSONValue] = try (3...16).map {
            try json("$order{'entry/1/resource/identifier/0/value':'item-\($0)'}").items("entry")[1]
        }
        let body = try json("$order").with("entry", items: json("$order").items("entry") + more)
        let (ordered, release) = (try received(body, "a"), try received(json("$release"), "b"))
        guard case .order(let order) = ordered.message.content,
            let id = ordered.message.prescription,
            ordered.message.faultOfNewOrder?.code == .tooManyValues
        else {
            throw ServiceError(.invalidValue, "It must be an order that is refused as a new one")
        }
        let task = Prescription(order, id: id, ordered).task.with("id", .string(id.taskID))
        try ArchivedChange(id: id.taskID, before: nil, after: task).checkPrescription(zone: .utc) {
            _ in body
        }
        var opened = try #require(Prescription(task: task))
        try opened.apply(release)
        let items: Int = PrescriptionResponses.released(body, of: opened).items("entry").count {
            $0["resource"]?["status"] == "active"
        }
        #expect(items == 16)
    }
}
