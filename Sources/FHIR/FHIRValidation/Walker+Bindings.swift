import FHIRSchema
import JSON

/// Required bindings (R4 "Using Codes in Resources", "Binding Strengths").
extension Walker {
    mutating func checkBinding(
        of code: String, element: ElementDefinition, to valueSet: ValueSetDefinition
    ) {
        if valueSet.isEnumerated {
            guard !valueSet.contains(code: code) else { return }
            return report(
                .codeInvalid,
                "\(quoted(code)) is not in the value set \(valueSet.url). "
                    + "Use one of: \(listed(valueSet.includes.flatMap(\.codes))).")
        }
        switch valueSet.includes.first?.system {
        case "urn:ietf:bcp:13":
            // CapabilityStatement.format allows these short forms, and TestScript uses them too.
            let isShortForm =
                !["Attachment.contentType", "Binary.contentType"].contains(element.path)
                && ["xml", "json", "ttl"].contains(code)
            if !Self.isMediaType(code), !isShortForm {
                report(
                    .codeInvalid,
                    "\(quoted(code)) is not a MIME type. Use type/subtype, as in text/plain.")
            }
        case "urn:iso:std:iso:4217":
            if code.utf8.count != 3 || !code.utf8.allSatisfy(\.isUppercase) {
                report(
                    .codeInvalid,
                    "\(quoted(code)) is not a currency. Use an ISO 4217 code, such as GBP.")
            }
        default: break
        }
    }

    /// A Coding must be in the value set; a CodeableConcept needs one coding that is.
    mutating func checkBinding(
        of object: JSONObject, type: TypeDefinition, to valueSet: ValueSetDefinition
    ) {
        guard let first = valueSet.includes.first else { return }
        let codings = type.name == "Coding" ? [.object(object)] : object["coding"]?.array ?? []
        let hasMember = codings.contains { coding in
            guard let system = coding["system"]?.string, let code = coding["code"]?.string else {
                return false
            }
            return valueSet.isEnumerated
                ? valueSet.contains(system: system, code: code) : system == first.system
        }
        guard !hasMember else { return }
        let codes = first.codes.isEmpty ? "" : " and one of: \(listed(first.codes))"
        report(
            .codeInvalid,
            "No coding is in the value set \(valueSet.url). "
                + "Add one with the system \(first.system)\(codes).")
    }

    /// `type/subtype` (RFC 6838, section 4.2), optionally followed by parameters.
    private static func isMediaType(_ code: String) -> Bool {
        let essence = code.utf8.prefix { $0 != UInt8(ascii: ";") }
        let trimmed = essence.last?.isSpace == true ? essence.dropLast() : essence
        let names = trimmed.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        return names.count == 2
            && names.allSatisfy { name in
                !name.isEmpty
                    && name.allSatisfy {
                        $0.isLetter || $0.isDigit || "!#$&-^_.+".utf8.contains($0)
                    }
            }
    }
}
