package differential.observe;

import com.google.protobuf.ByteString;
import com.google.protobuf.Duration;
import com.google.protobuf.MapEntry;
import com.google.protobuf.Message;
import com.google.protobuf.Timestamp;
import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Random;
import java.util.Set;
import java.util.TreeMap;
import java.util.zip.CRC32;
import org.apache.rocketmq.common.message.MessageClientExt;
import org.apache.rocketmq.common.message.MessageQueue;

/** Turns any object into paths and values, by reflection, so that nobody chooses which fields matter. A null has no path. */
public final class Fields {
    private static final int LONGEST_SHOWN_BODY = 60;

    private final Map<String, String> values = new TreeMap<>();

    private Fields() {}

    public static Map<String, String> of(Object object) {
        Fields fields = new Fields();
        fields.add("", object);
        return fields.values;
    }

    private void add(String path, Object value) {
        if (value == null) {
            return;
        }
        if (value instanceof Map<?, ?> map) {
            map.forEach((key, entry) -> add(path.isEmpty() ? text(key) : path + "[" + text(key) + "]", entry));
        } else if (value instanceof long[] numbers) {
            add(path, Arrays.toString(numbers));
        } else if (value instanceof Collection<?> collection) {
            addCollection(path, collection);
        } else if (value instanceof Message message && !(value instanceof Timestamp || value instanceof Duration)) {
            addProtobuf(path, message);
        } else if (hasFields(value)) {
            addObject(path, value);
        } else {
            values.put(path.isEmpty() ? "value" : path, text(value));
        }
    }

    private static boolean hasFields(Object value) {
        return value instanceof Record
            || value.getClass().getName().startsWith("org.apache.rocketmq.") && !(value instanceof Enum || value instanceof MessageQueue);
    }

    private void addCollection(String path, Collection<?> collection) {
        List<Object> elements = new ArrayList<>(collection);
        if (elements.isEmpty()) {
            add(path, "(empty)");
        }
        if (collection instanceof Set) {
            elements.sort(Comparator.comparing(element -> of(element).toString()));
        }
        for (int i = 0; i < elements.size(); i++) {
            Object element = elements.get(i);
            if (element instanceof MapEntry<?, ?> entry) {
                add(path + "[" + entry.getKey() + "]", entry.getValue());
            } else if (collection instanceof Set && !hasFields(element)) {
                add(path + "[" + text(element) + "]", "member");
            } else {
                add(path + "[" + i + "]", element);
            }
        }
    }

    private void addProtobuf(String path, Message message) {
        if (message.getAllFields().isEmpty()) {
            add(path, "(empty)");
        }
        message.getAllFields().forEach((field, value) -> add(child(path, field.getName()), value));
        message.getUnknownFields().asMap().keySet().forEach(number -> add(child(path, "field" + number), "(unknown)"));
    }

    private void addObject(String path, Object object) {
        for (Class<?> type = object.getClass(); !type.getName().startsWith("java."); type = type.getSuperclass()) {
            for (Field field : type.getDeclaredFields()) {
                if (!Modifier.isStatic(field.getModifiers()) && field.getType() != Random.class) {
                    field.setAccessible(true);
                    try {
                        add(child(path, field.getName()), field.get(object));
                    } catch (IllegalAccessException e) {
                        throw new IllegalStateException(e);
                    }
                }
            }
        }
        // Here the field msgId holds the offset id, and applications get another value from its getter.
        if (object instanceof MessageClientExt message) {
            add(child(path, "getMsgId()"), message.getMsgId());
        }
    }

    private static String child(String path, String name) {
        return path.isEmpty() ? name : path + "." + name;
    }

    private static String text(Object value) {
        if (value instanceof MessageQueue queue) {
            return queue.getTopic() + "/" + queue.getBrokerName() + "/" + queue.getQueueId();
        } else if (value instanceof Timestamp time) {
            return Long.toString(time.getSeconds() * 1000 + time.getNanos() / 1_000_000);
        } else if (value instanceof Duration duration) {
            return duration.getSeconds() * 1000 + duration.getNanos() / 1_000_000 + " ms";
        } else if (value instanceof ByteString bytes) {
            return text(bytes.toByteArray());
        } else if (value instanceof byte[] bytes) {
            String text = new String(bytes, StandardCharsets.ISO_8859_1);
            CRC32 crc = new CRC32();
            crc.update(bytes);
            return bytes.length <= LONGEST_SHOWN_BODY && text.matches("[ -~]*") ? text : bytes.length + " bytes with CRC " + crc.getValue();
        }
        return value.toString();
    }
}
