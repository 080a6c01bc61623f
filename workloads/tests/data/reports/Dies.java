// Fails in the way that its argument names.
public class Dies {
    static int depth(int n) { return depth(n + 1) + 1; }

    public static void main(String[] words) {
        if (words[0].equals("stack")) depth(0);
        if (words[0].equals("heap")) System.out.println(new long[1 << 28].length);
        throw new IllegalStateException("gap in the log");
    }
}
