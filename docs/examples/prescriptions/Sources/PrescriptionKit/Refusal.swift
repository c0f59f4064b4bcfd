/// The reason why a well-formed message was not applied. Nothing was written.
public enum Refusal: Error, Equatable, CustomStringConvertible {
    case unknownPrescription
    case alreadyOrdered
    case wrongPatient
    case notPrescriber
    case held(by: String)
    case illegal(Message.Kind, in: Prescription.Status)
    case unknownItem(String)
    case closedItem(String)
    case notLatestDispense
    case tooManyDispenses
    case reusedMessageID
    case returnedSinceRelease

    public var description: String {
        switch self {
        case .unknownPrescription: "no such prescription has been ordered"
        case .alreadyOrdered: "another message has already ordered this prescription"
        case .wrongPatient: "the prescription is for another patient"
        case .notPrescriber: "only the organisation that ordered the prescription may cancel it"
        case .held(let pharmacy): "the prescription is held by \(pharmacy)"
        case .illegal(let kind, let status):
            "cannot \(kind.rawValue) a prescription whose status is \(status.rawValue)"
        case .unknownItem(let id): "the prescription has no item \(id)"
        case .closedItem(let id): "item \(id) is already cancelled or completed"
        case .notLatestDispense: "only the latest dispense notification can be withdrawn"
        case .tooManyDispenses:
            "the prescription has reached its limit of \(Prescription.dispensesMax) notifications"
        case .reusedMessageID: "a different message had this ID: give the message a new ID"
        case .returnedSinceRelease:
            "the prescription was returned after this release: give the message a new ID"
        }
    }
}
