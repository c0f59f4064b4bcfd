import Foundation

/// A request from a prescriber or a pharmacy about one prescription.
public struct Message: Equatable, Sendable {
    public enum Kind: String, CaseIterable, Sendable {
        case order, cancel, release, `return`, dispense, withdraw, claim
    }

    enum Action: Equatable, Sendable {
        case order(items: [Prescription.Item], nominated: String?)
        case cancel(items: [String])
        case release
        case `return`
        /// The outcome for each item ID.
        case dispense([String: Prescription.Supply])
        /// Names the message ID of a dispense notification.
        case withdraw(dispense: String)
        case claim
    }

    public static let bytesMax = 1 << 20
    static let itemsMax = 16

    /// Chosen by the sender, who uses it again only to repeat this message.
    public let id: String
    /// The ODS code of the organisation that acts.
    public let sender: String
    public let prescriptionID: String
    /// The NHS number. Only a release has none.
    let patient: String?
    let action: Action
    /// The whole FHIR resource.
    let body: JSON

    public var kind: Kind {
        switch action {
        case .order: .order
        case .cancel: .cancel
        case .release: .release
        case .return: .return
        case .dispense: .dispense
        case .withdraw: .withdraw
        case .claim: .claim
        }
    }
}

extension Message {
    /// Parses a FHIR message in JSON.
    public init(_ file: Data) throws(InvalidMessage) {
        guard file.count <= Self.bytesMax else {
            throw InvalidMessage("the message is larger than \(Self.bytesMax) bytes")
        }
        self = try MessageReader(JSON(file: file)).read()
    }
}

/// A message that is malformed, too large or of an unsupported type. The text never quotes it.
public struct InvalidMessage: Error, Equatable, CustomStringConvertible {
    public let description: String

    init(_ description: String) { self.description = description }
}
